// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/rdma"
	"github.com/weftnet/weft/internal/dra/publish"
	"github.com/weftnet/weft/internal/host/pci"
)

const hcaName, vfRDMAName = "rdma-0000-81-00-0", "rdma-0000-03-10-0"

func hca() pci.RDMAInfo {
	return pci.RDMAInfo{Name: "mlx5_0", PCI: "0000:81:00.0", LinkLayer: "InfiniBand", PortState: pci.PortActive, Verbs: "uverbs0", CM: true}
}

func (tn *testNode) rdmaManager(log *slog.Logger) *rdma.Manager {
	m := rdma.New(rdma.Config{Kernel: tn.kernel, Log: log})
	m.Configure(v2alpha1.RDMAConfig{Enabled: true})
	return m
}

// newRDMANode has an InfiniBand adapter, and a VF with an RDMA device.
func newRDMANode(t *testing.T) *testNode {
	t.Helper()
	m := equippedHost(t)
	m.AddPF(hca().PCI, "ib0", 0)
	m.ChangeFunction(hca().PCI, func(f *pci.Function) {
		f.Class = 0x020700
		f.PCIeRoot = "pci0000:80"
		f.NUMANode = 1
	})
	m.SetRDMADevices(hca(), pci.RDMAInfo{Name: "mlx5_1", PCI: vf0, LinkLayer: "Ethernet", PortState: pci.PortActive, Verbs: "uverbs1"})
	return newTestNode(t, m)
}

// claimOf allocates a device to pod pN in claim cN.
func (tn *testNode) claimOf(n int, name string, shared bool) *resourceapi.ResourceClaim {
	c := newClaim(fmt.Sprint("c", n), fmt.Sprint("p", n), nil, 0)
	result := &c.Status.Allocation.Devices.Results[0]
	if result.Device = name; shared {
		result.ShareID = new(types.UID(fmt.Sprint("share-", n)))
	}
	tn.api.add(c)
	return c
}

func (tn *testNode) nodesOf(t *testing.T, c *resourceapi.ResourceClaim) (paths []string) {
	t.Helper()
	for _, n := range tn.cdiSpec(t, c).Devices[0].ContainerEdits.DeviceNodes {
		paths = append(paths, n.Path)
	}
	return paths
}

// published returns the devices of a pool with these managers, and the problems.
func (tn *testNode) published(shared bool, managers ...string) (map[string]resourceapi.Device, []publish.Problem) {
	var devices []device.Device
	for _, row := range tn.rows.Devices() {
		devices = append(devices, row.Dev)
	}
	pools := []v2alpha1.DevicePool{{Name: "sriov-pool", Shared: shared, Filter: &v2alpha1.DeviceFilter{DeviceManagers: managers}}}
	built, problems := publish.Build(publish.Config{Driver: driver, Node: node, Pools: pools}, devices, tn.rows.Allocations(), resourceslice.DriverResources{})
	all := map[string]resourceapi.Device{}
	for _, d := range built.Pools["n1/sriov-pool"].Slices[0].Devices {
		all[d.Name] = d
	}
	return all, problems
}

func TestClaimsShareAnRDMADeviceAndMoveNoLink(t *testing.T) {
	tn := newRDMANode(t)
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	before := tn.kernel.Snapshot()
	first := tn.claimOf(1, hcaName, true)
	second := tn.claimOf(2, hcaName, true)
	tn.mustPrepare(t, first)
	tn.mustPrepare(t, second)
	must(t, tn.attach(t, ns))
	_, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: "uid-p2", ID: "s2"}) // hostNetwork
	must(t, err)
	expect(t, "node", before, tn.kernel.Snapshot())
	expectText(t, tn.prepare(t, tn.claimOf(3, hcaName, false))["uid-c3"].Err, "still prepared")

	offered, _ := tn.published(true, "rdma")
	a := offered[hcaName].Attributes
	expect(t, "device", "true mlx5_0 InfiniBand ACTIVE ib0 pci0000:80 1\n", fmt.Sprintln(*offered[hcaName].AllowMultipleAllocations, *a["rdmaName"].StringValue, *a["linkLayer"].StringValue,
		*a["portState"].StringValue, *a["kernelIfName"].StringValue, *a["resource.kubernetes.io/pcieRoot"].StringValue, *a["resource.kubernetes.io/numaNode"].IntValue))
	_, problems := tn.published(false, "rdma")
	expectText(t, fmt.Sprint(problems), "already allocated while its pool was shared")

	must(t, tn.unprepare(t, first))
	tn.api.remove(first)
	tn.start(t)
	expect(t, "allocations after a restart", 1, len(tn.rows.OfDevice(hcaName)))
	expect(t, "nodes", []string{"/dev/infiniband/uverbs0", "/dev/infiniband/rdma_cm"}, tn.nodesOf(t, second))
}

func TestOnlyOneManagerGivesAFunctionToPods(t *testing.T) {
	for _, order := range [][2]string{{deviceName(0), vfRDMAName}, {vfRDMAName, deviceName(0)}} {
		tn := newRDMANode(t)
		offers := func(want string, managers ...string) {
			t.Helper()
			offered, problems := tn.published(false, managers...)
			got := slices.DeleteFunc(slices.Clone(order[:]), func(name string) bool { return offered[name].Name == "" })
			expect(t, fmt.Sprint("offer of ", managers), want, strings.Join(got, " "))
			if slices.ContainsFunc(problems, func(p publish.Problem) bool { return p.Kind.NeedsAction() }) {
				t.Errorf("got the problems %v, want a ready node", problems)
			}
		}
		offers(deviceName(0), "sr-iov", "rdma")
		offers(vfRDMAName, "rdma")
		holder := tn.claimOf(1, order[0], false)
		other := tn.claimOf(2, order[1], false)
		tn.mustPrepare(t, holder)
		offers(order[0], "sr-iov", "rdma")
		expectText(t, tn.prepare(t, other)[other.UID].Err, "still prepared for claim default/c1")
		must(t, tn.unprepare(t, holder))
		tn.mustPrepare(t, other)
	}
}

func TestRDMADeviceRefusesParametersAndExclusiveMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newRDMANode(t)
		c := tn.claim(hcaName, `{"podIfName":"net1"}`)
		expectText(t, tn.prepare(t, c)[c.UID].Err, "takes no parameters")
		tn.kernel.ExclusiveRDMA()
		c = tn.claimOf(2, hcaName, true)
		expectText(t, tn.prepare(t, c)[c.UID].Err, "exclusive RDMA mode")
		wait(time.Minute)
		offered, problems := tn.published(true, "rdma")
		expect(t, "offered devices", 0, len(offered))
		expectText(t, fmt.Sprint(problems), "exclusive RDMA mode")
	})
}

func TestRDMAHealthAndNodesFollowTheDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newRDMANode(t)
		p := &watchedPod{testNode: tn, t: t, claimed: tn.claimOf(1, hcaName, true)}
		tn.mustPrepare(t, p.claimed)
		go tn.Run(t.Context())
		change := func(ready, node string, now ...pci.RDMAInfo) {
			t.Helper()
			tn.kernel.SetRDMADevices(now...)
			wait(checkInterval)
			expectText(t, p.ready(), ready)
			expect(t, "node", "/dev/infiniband/"+node, tn.nodesOf(t, p.claimed)[0])
		}
		down := hca()
		other := hca()
		renumbered := hca()
		down.PortState = "DOWN"
		change("False the port of RDMA device mlx5_0 is DOWN", "uverbs0", down)
		other.PCI = "0000:82:00.0"
		change("False RDMA device "+hcaName+" no longer exists", hcaName+"-is-missing", other)
		renumbered.Name = "mlx5_4"
		renumbered.Verbs = "uverbs4"
		change("True", "uverbs4", other, renumbered)
	})
}

// sharesOf allocates one share of the adapter to each of the requests.
func (tn *testNode) sharesOf(requests ...string) *resourceapi.ResourceClaim {
	c := newClaim("c1", "p1", nil, 0)
	devices := &c.Status.Allocation.Devices
	result := devices.Results[0]
	devices.Results = nil
	for i, request := range requests {
		result.Request = request
		result.Device = hcaName
		result.ShareID = new(types.UID(fmt.Sprint("share-", i)))
		devices.Results = append(devices.Results, result)
	}
	tn.api.add(c)
	return c
}

func TestRequestNeverGetsASharedDeviceTwice(t *testing.T) {
	tn := newRDMANode(t)
	c := tn.sharesOf("rails", "rails")
	expectText(t, tn.prepare(t, c)[c.UID].Err, "request rails: device "+hcaName+": allocated to this request more than once, "+
		"because pool sriov-pool is shared; replace count with allocationMode: All")
	expect(t, "allocations", 0, len(tn.rows.Allocations()))
}

func TestEachShareOfAClaimHasItsOwnCDIName(t *testing.T) {
	tn := newRDMANode(t)
	c := tn.sharesOf("app", "sidecar")
	tn.mustPrepare(t, c)
	want := []string{"uid-c1-" + hcaName + "share-0", "uid-c1-" + hcaName + "share-1"}
	names := func() (all []string) {
		for _, d := range tn.cdiSpec(t, c).Devices {
			all = append(all, d.Name)
		}
		return all
	}
	expect(t, "names for two requests", want, names())

	// Version 0.4.0 also prepared two shares for one request.
	rec, state, err := tn.acquire(t.Context(), c.UID)
	must(t, err)
	must(t, rec.Close())
	state.body.Devices[1].Request = "app"
	c.Status.Allocation.Devices.Results[1].Request = "app"
	_, err = tn.kubeletDevices(c, driver, state)
	must(t, err)
	expect(t, "names for one request", want, names())
}

func TestRenumberedNodesAskForARestart(t *testing.T) {
	const advice = "Pod p1: DeviceRecovered: Device " + hcaName + " of claim default/c1 now has the device nodes /dev/infiniband/uverbs4, " +
		"/dev/infiniband/rdma_cm, but a running container keeps the old ones; restart the containers that list the claim"
	renumbered := hca()
	renumbered.Verbs = "uverbs4"
	for name, c := range map[string]struct {
		steps   [][]pci.RDMAInfo
		restart bool
	}{
		"after an outage":    {[][]pci.RDMAInfo{nil, {renumbered}}, true},
		"between two checks": {[][]pci.RDMAInfo{{renumbered}}, true},
		"the same number":    {[][]pci.RDMAInfo{nil, {hca()}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tn := newRDMANode(t)
			tn.mustPrepare(t, tn.claimOf(1, hcaName, true))
			go tn.Run(t.Context())
			for _, devices := range c.steps {
				wait(2 * checkInterval)
				tn.kernel.SetRDMADevices(devices...)
			}
			wait(3 * checkInterval)
			events := tn.api.texts()
			if strings.Contains(events, advice) != c.restart || strings.Contains(events, "works again") == c.restart {
				t.Errorf("%s: got the events %s; want the advice to restart: %t", name, events, c.restart)
			}
		})
	}
}

func TestSubnetManagerDeviceOfAFunctionIsSkipped(t *testing.T) {
	smi := pci.RDMAInfo{Name: "smi0", PCI: hca().PCI, LinkLayer: "InfiniBand", PortState: pci.PortActive}
	soft := pci.RDMAInfo{Name: "rxe0", PCI: hca().PCI, Software: true, PortState: pci.PortActive, Verbs: "uverbs1"}
	for _, order := range [][]pci.RDMAInfo{{hca(), soft, smi}, {soft, smi, hca()}} {
		m := equippedHost(t)
		m.SetRDMADevices(order...)
		var got []string
		ctx, stop := context.WithCancel(t.Context())
		manager := (&testNode{kernel: m}).rdmaManager(slog.New(slog.DiscardHandler))
		must(t, manager.Run(ctx, func(devices []device.Device) {
			for _, d := range devices {
				got = append(got, *d.Attributes()["rdmaName"].StringValue)
			}
			stop()
		}))
		slices.Sort(got)
		expect(t, "devices", []string{"mlx5_0", "rxe0"}, got)
	}
}

func TestWhichClaimsCanBePreparedBesideAnRDMADevice(t *testing.T) {
	share := new(types.UID("share"))

	for name, c := range map[string]struct {
		held, wanted *types.UID // nil for a whole device
		device, want string
	}{
		"a share of a device that is held whole": {nil, share, hcaName, "still prepared"},
		"the same share":                         {share, share, hcaName, "still prepared"},
		"a VF of another card":                   {nil, nil, deviceName(0), "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			tn := newRDMANode(t)
			first := tn.claimOf(1, hcaName, false)
			resultOf(first, 0).ShareID = c.held
			second := tn.claimOf(2, c.device, false)
			resultOf(second, 0).ShareID = c.wanted
			tn.api.add(first, second)
			tn.mustPrepare(t, first)

			expectText(t, tn.prepare(t, second)[second.UID].Err, c.want)
		})
	}
}

func TestTwoRDMADevicesOfOneFunctionServeTwoPods(t *testing.T) {
	m := equippedHost(t)
	m.SetRDMADevices(hca(), pci.RDMAInfo{Name: "rxe0", PCI: hca().PCI, Software: true, PortState: pci.PortActive, Verbs: "uverbs1"})
	tn := newTestNode(t, m)
	tn.mustPrepare(t, tn.claimOf(1, hcaName, false))
	second := tn.claimOf(2, "rdma-rxe0", false)

	assert.NoError(t, tn.prepare(t, second)[second.UID].Err)
}
