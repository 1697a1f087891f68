// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

const nodePF pci.Addr = "0000:03:00.0"

// modelNode wires claims, hand-over and the SR-IOV manager to a fake kernel for the property test.
type modelNode struct {
	t      *testing.T
	dir    string
	kernel *kerneltest.Host
	api    *cluster

	claims   *Claims
	handover *handover.Handover
	rows     *state.Store
	managers map[device.ManagerType]device.Manager

	all       []*resourceapi.ResourceClaim // one per pod
	prepared  map[types.UID]bool           // Prepare succeeded
	sandboxes map[int]string               // current sandbox by pod
	attached  map[int]bool                 // by pod: its hand-over succeeded
	made      int                          // sandboxes so far
}

func newModelNode(t *testing.T) *modelNode {
	t.Helper()
	n := &modelNode{
		t:         t,
		dir:       stateDir(t),
		kernel:    kerneltest.NewHost(),
		api:       newCluster(),
		prepared:  map[types.UID]bool{},
		sandboxes: map[int]string{},
		attached:  map[int]bool{},
	}

	n.kernel.AddPF(nodePF, "ens1f0", vfs)
	if err := n.kernel.SetNumVFs(nodePF, vfs); err != nil {
		t.Fatal(err)
	}
	for i := range vfs { // preexisting VLANs
		if err := n.kernel.SetVF(nodePF, i, kernel.VFChange{VLAN: new(100 * (i + 1))}); err != nil {
			t.Fatal(err)
		}
	}

	// Three pods compete for four VFs; two want the same one.
	for i, devices := range [][]int{{0, 1}, {1, 2}, {3}} {
		config := map[string]string{}
		for j := range devices {
			config[fmt.Sprintf("net%d", j)] = fmt.Sprintf(`{"vlan":%d,"podIfName":"net%d"}`, 10*(i+1)+j, j)
		}
		c := newClaim(fmt.Sprintf("c%d", i), fmt.Sprintf("p%d", i), config, devices...)
		for j, d := range devices {
			c.Status.Allocation.Devices.Results[j].Device = deviceName(d)
		}
		n.all = append(n.all, c)
		n.api.add(c)
	}

	n.start()
	return n
}

func deviceName(vf int) string {
	return strings.NewReplacer(":", "-", ".", "-").Replace(string(kerneltest.VFAddr(nodePF, vf)))
}

// start restarts the agent on the existing state.
func (n *modelNode) start() {
	n.t.Helper()
	log := slog.New(slog.DiscardHandler)
	var err error
	if n.rows, err = state.New(log, device.SRIOV); err != nil {
		n.t.Fatal(err)
	}

	n.managers = map[device.ManagerType]device.Manager{device.SRIOV: sriov.New(sriov.Config{Kernel: n.kernel, Log: log})}
	n.handover, err = handover.New(handover.Config{
		StateDir: n.dir,
		Managers: n.managers,
		Store:    n.rows,
		Kernel:   n.kernel,
		Log:      log,
	})
	if err != nil {
		n.t.Fatal(err)
	}

	n.claims, err = New(Config{
		Pools:    plainPools{},
		Node:     node,
		Driver:   driver,
		StateDir: n.dir,
		Boot:     "boot",
		Managers: n.managers,
		Store:    n.rows,
		API:      n.api,
		Events:   n.api,
		Handover: n.handover,
		Log:      log,
	})
	if err != nil {
		n.t.Fatal(err)
	}

	n.handover.Connect(n.claims)
	n.scan()
	// Injected failures are retried later.
	if err := errors.Join(n.claims.Recover(n.t.Context()), n.handover.Recover(n.t.Context())); err != nil && !strings.Contains(err.Error(), injected) {
		n.t.Fatal(err)
	}
}

// injected is the text of injected errors.
const injected = "injected fault"

func (n *modelNode) stop() {
	if err := errors.Join(n.claims.Close(), n.handover.Close()); err != nil {
		n.t.Error(err)
	}
}

// scan publishes the current inventory.
func (n *modelNode) scan() {
	var found []device.Device
	functions, err := n.kernel.Functions()
	if err != nil {
		n.t.Fatal(err)
	}
	for _, f := range functions {
		if f.PF == "" {
			continue
		}
		name := ""
		if len(f.Netdevs) > 0 {
			name = f.Netdevs[0]
		}
		text := fmt.Sprintf(`{"Addr":%q,"Driver":%q,"Vendor":"0x8086","DeviceID":"0x10ca","PFName":"ens1f0","VFID":%d,"KernelIfaceName":%q}`, f.Addr, f.Driver, f.VFID, name)
		dev, err := n.managers[device.SRIOV].RestoreDevice([]byte(text))
		if err != nil {
			n.t.Fatal(err)
		}
		found = append(found, dev)
	}
	n.rows.OnDevices(device.SRIOV)(found)
}

func (n *modelNode) prepare(i int) {
	c := n.all[i]
	var fresh *resourceapi.ResourceClaim
	n.api.set(func() {
		fresh = n.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].DeepCopy()
	})
	if _, err := n.claims.prepare(n.t.Context(), fresh, driver); err == nil {
		n.prepared[c.UID] = true
	}
}

// unprepare must work whether or not Detach was called.
func (n *modelNode) unprepare(i int) error {
	c := n.all[i]
	delete(n.prepared, c.UID)
	n.attached[i] = false
	n.api.set(func() {
		n.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].Status.Devices = nil
	})
	_, err := n.claims.unprepare(n.t.Context(), c.UID)
	return err
}

// run creates a sandbox and attaches the pod's devices.
func (n *modelNode) run(i int) {
	if n.sandboxes[i] != "" {
		return
	}
	n.made++
	n.sandboxes[i] = fmt.Sprint("s", n.made)
	n.kernel.AddNamespace("/run/netns/" + n.sandboxes[i])
	n.attach(i)
}

func (n *modelNode) attach(i int) {
	id := n.sandboxes[i]
	if id == "" || !n.prepared[n.all[i].UID] {
		return
	}
	_, err := n.handover.Attach(n.t.Context(), handover.Sandbox{PodUID: fmt.Sprint("uid-p", i), ID: id, Namespace: "/run/netns/" + id, Reserved: []string{"eth0"}})
	n.attached[i] = err == nil
}

// end destroys a sandbox and calls Detach before, after or never.
func (n *modelNode) end(rt *rapid.T, i int) {
	id := n.sandboxes[i]
	if id == "" {
		return
	}
	notified := rapid.SampledFrom([]string{"before", "after", "never"}).Draw(rt, "notified")
	if notified == "before" {
		_ = n.handover.Detach(n.t.Context(), id) // later steps must recover from a failure
	}
	n.kernel.DestroyNamespace("/run/netns/" + id)
	delete(n.sandboxes, i)
	n.attached[i] = false
	if notified == "after" {
		_ = n.handover.Detach(n.t.Context(), id)
	}
}

// check verifies the externally visible invariants.
func (n *modelNode) check(rt *rapid.T) {
	holders := map[string]types.UID{}
	for _, a := range n.rows.Allocations() {
		if other, twice := holders[a.DeviceName]; twice {
			rt.Fatalf("device %s is prepared for %s and %s", a.DeviceName, other, a.ClaimUID)
		}
		holders[a.DeviceName] = a.ClaimUID
	}

	for i, c := range n.all {
		if !n.prepared[c.UID] {
			continue
		}
		for j, r := range c.Status.Allocation.Devices.Results {
			if holders[r.Device] != c.UID {
				rt.Fatalf("claim %s is prepared, and its device %s is %q's", c.Name, r.Device, holders[r.Device])
			}

			vf := slices.IndexFunc([]int{0, 1, 2, 3}, func(id int) bool { return deviceName(id) == r.Device })
			got, err := n.kernel.VF(nodePF, vf)
			if errors.Is(err, kernel.ErrNoLink) { // the injected fault hit this read
				continue
			}
			if err != nil || got.VLAN != 10*(i+1)+j {
				rt.Fatalf("claim %s is prepared, and VF %d is %+v, %v", c.Name, vf, got, err)
			}

			if !n.attached[i] {
				continue
			}
			ns := kernel.Namespace{Path: "/run/netns/" + n.sandboxes[i]}
			link, err := n.kernel.Link(ns, fmt.Sprint("net", j))
			if err != nil || link.PCI != kerneltest.VFAddr(nodePF, vf) || !link.Up {
				rt.Fatalf("pod p%d has its devices, and net%d is %+v, %v", i, j, link, err)
			}
		}
	}
}

// dies simulates a crash during a hand-over by failing one step and the rollback.
func (n *modelNode) dies(rt *rapid.T, i int) {
	calls := []string{"Restore", "Rename", rapid.SampledFrom([]string{"Move net0", "Move net1", "SetUp"}).Draw(rt, "at")}
	for id := range vfs {
		calls = append(calls, fmt.Sprintf("Move ens1f0v%d", id))
	}
	for _, call := range calls {
		n.kernel.Fail(call, errors.New(injected))
	}
	n.attach(i)
	n.stop()
	for _, call := range calls {
		n.kernel.Fail(call, nil)
	}
	n.start()
}

// share adds or removes a second consumer.
func (n *modelNode) share(i int) {
	c := n.all[i]
	n.api.set(func() {
		status := &n.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].Status
		if len(status.ReservedFor) > 1 {
			status.ReservedFor = status.ReservedFor[:1]
		} else {
			status.ReservedFor = append(status.ReservedFor, resourceapi.ResourceClaimConsumerReference{Resource: "pods", Name: "stranger", UID: "uid-stranger"})
		}
	})
}

// stranger checks that the second consumer of a claim gets no device.
func (n *modelNode) stranger(rt *rapid.T) {
	const path = "/run/netns/stranger"
	n.kernel.AddNamespace(path)
	defer n.kernel.DestroyNamespace(path)
	given, err := n.handover.Attach(n.t.Context(), handover.Sandbox{PodUID: "uid-stranger", ID: "stranger", Namespace: path})
	if err != nil || len(given) > 0 {
		rt.Fatalf("the second pod of a claim is given %v, %v", given, err)
	}
}

// Random sequences of pod and claim events, crashes and hardware faults keep the invariants and leave
// the host unchanged.
func TestRandomNodeOperations(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		n := newModelNode(t)
		defer func() { n.stop() }()
		before := n.kernel.Snapshot()

		pod := rapid.IntRange(0, 2)
		rt.Repeat(map[string]func(*rapid.T){
			"prepare":   func(rt *rapid.T) { n.prepare(pod.Draw(rt, "pod")) },
			"unprepare": func(rt *rapid.T) { _ = n.unprepare(pod.Draw(rt, "pod")) },
			"run":       func(rt *rapid.T) { n.run(pod.Draw(rt, "pod")) },
			"again":     func(rt *rapid.T) { n.attach(pod.Draw(rt, "pod")) },
			"end":       func(rt *rapid.T) { n.end(rt, pod.Draw(rt, "pod")) },
			"scan":      func(*rapid.T) { n.scan() },
			"crash": func(*rapid.T) {
				n.stop()
				n.start()
			},
			"fault": func(rt *rapid.T) {
				call := rapid.SampledFrom([]string{"Move", "SetVF", "Restore", "Rename", "SetUp", "Links"}).Draw(rt, "call")
				n.kernel.Fail(call, errors.New(injected), rapid.IntRange(1, 3).Draw(rt, "times"))
			},
			"renamed": func(rt *rapid.T) {
				n.kernel.RenamePF(nodePF, rapid.SampledFrom([]string{"ens1f0", "enp3s0"}).Draw(rt, "name"))
			},
			"flap": func(rt *rapid.T) { // the PF has no link for a while
				gone := fmt.Errorf("%s: %w", injected, kernel.ErrNoLink)
				times := rapid.IntRange(1, 4).Draw(rt, "times")
				n.kernel.Fail("VF", gone, times)
				n.kernel.Fail("SetVF", gone, times)
			},
			"dies":     func(rt *rapid.T) { n.dies(rt, pod.Draw(rt, "pod")) },
			"share":    func(rt *rapid.T) { n.share(pod.Draw(rt, "pod")) },
			"stranger": n.stranger,
			"repair":   func(*rapid.T) { n.clearFaults() },
			"":         n.check,
		})

		n.clearFaults()
		n.kernel.RenamePF(nodePF, "ens1f0")
		for i, id := range n.sandboxes {
			n.kernel.DestroyNamespace("/run/netns/" + id)
			delete(n.sandboxes, i)
		}
		for i := range n.all {
			if err := n.unprepare(i); err != nil {
				rt.Fatal(err)
			}
		}

		if diff := cmp.Diff(before, n.kernel.Snapshot()); diff != "" {
			rt.Fatalf("the host (-before +after):\n%s", diff)
		}
		if rows := n.rows.Allocations(); len(rows) > 0 {
			rt.Fatalf("rows are left: %v", rows)
		}
	})
}

// clearFaults removes the remaining injected faults.
func (n *modelNode) clearFaults() {
	for _, call := range []string{"Move", "VF", "SetVF", "Restore", "Rename", "SetUp", "Links"} {
		n.kernel.Fail(call, nil)
	}
}
