// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/device/devicetest"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) {
	code := kerneltest.MountMain(m)
	if err := goleak.Find(); code == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

const (
	node   = "n1"
	driver = "networkdriver.cilium.io"
)

// hardware is a fake device manager and hand-over whose state survives agent restarts.
type hardware struct {
	mu    sync.Mutex
	vlan  map[string]int32
	pod   map[string]string              // by device: the claim whose pod has its link
	fault map[string]error               // by "call device"
	calls map[string]int                 // by call
	links map[device.Key]device.Presence // the answer of Verify
	// step is called before and after each side effect. It may panic.
	step func(what string)
}

func newHardware() *hardware {
	return &hardware{
		vlan:  map[string]int32{},
		pod:   map[string]string{},
		fault: map[string]error{},
		calls: map[string]int{},
		links: map[device.Key]device.Presence{},
		step:  func(string) {},
	}
}

const vfs = 4

func vfName(i int) string { return fmt.Sprintf("0000-03-00-%d", i+2) }

func vf(i int) devicetest.Device {
	return devicetest.Device{
		ID:              vfName(i),
		Kind:            device.SRIOV,
		Addr:            fmt.Sprintf("0000:03:00.%d", i+2),
		Driver:          "mlx5_core",
		Vendor:          "0x15b3",
		DeviceID:        "0x101e",
		PFName:          "ens1f0",
		VFID:            i,
		KernelIfaceName: fmt.Sprintf("ens1f0v%d", i),
	}
}

func (h *hardware) call(what, dev string) error {
	h.step("before " + what)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[what]++
	return h.fault[what+" "+dev]
}

func (h *hardware) set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *hardware) count(what string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.calls[what]
}

func (h *hardware) vlans() map[string]int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]int32{}
	for name, v := range h.vlan {
		if v != 0 {
			all[name] = v
		}
	}
	return all
}

func (h *hardware) Type() device.ManagerType                         { return device.SRIOV }
func (h *hardware) Run(context.Context, func([]device.Device)) error { return nil }

func (h *hardware) RestoreDevice(data json.RawMessage) (device.Device, error) {
	var d devicetest.Device
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, err
	}
	if d.Addr == "" {
		return nil, errors.New("Addr is missing")
	}
	d.ID = strings.NewReplacer(":", "-", ".", "-").Replace(d.Addr)
	d.Kind = device.SRIOV
	return d, nil
}

type fakeSaved struct{ VLAN int32 }

func (h *hardware) Inspect(dev device.Device, _ v2alpha1.DeviceConfig) (device.Saved, error) {
	if err := h.call("inspect", dev.Name()); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return json.Marshal(fakeSaved{h.vlan[dev.Name()]})
}

func (h *hardware) Setup(_ context.Context, dev device.Device, config v2alpha1.DeviceConfig, _ device.Saved) (device.Device, error) {
	err := h.call("setup", dev.Name())
	if err != nil {
		return nil, err
	}
	h.set(func() {
		if config.VLAN != 0 {
			h.vlan[dev.Name()] = config.VLAN
		}
	})
	h.step("after setup")
	return dev, nil
}

func (h *hardware) Free(_ context.Context, dev device.Device, config v2alpha1.DeviceConfig, saved device.Saved) error {
	if err := h.call("free", dev.Name()); err != nil {
		return err
	}
	var s fakeSaved
	if len(saved) > 0 {
		if err := json.Unmarshal(saved, &s); err != nil {
			return err
		}
	}
	h.set(func() {
		if config.VLAN != 0 {
			h.vlan[dev.Name()] = s.VLAN
		}
	})
	h.step("after free")
	return nil
}

func (h *hardware) Link(_ kernel.Namespace, dev device.Device, _ device.Saved) (kernel.Link, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pod[dev.Name()] != "" {
		return kernel.Link{}, kernel.ErrNoLink
	}
	d := dev.(devicetest.Device)
	return kernel.Link{Name: d.KernelIfaceName, MAC: mac(d.VFID)}, nil
}

func mac(i int) net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, byte(i)} }

func (h *hardware) HostState(dev device.Device, _ device.Saved) kernel.LinkState {
	d := dev.(devicetest.Device)
	return kernel.LinkState{Name: d.KernelIfaceName, MAC: mac(d.VFID)}
}

func (h *hardware) Nodes(device.Device) []string { return nil }

func (h *hardware) Verify(context.Context) (map[device.Key]device.Presence, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.fault["verify"]; err != nil {
		return nil, err
	}
	return maps.Clone(h.links), nil
}

// Return implements sandboxes.
func (h *hardware) Return(_ context.Context, claimUID, _ string) error {
	if err := h.call("return", claimUID); err != nil {
		return err
	}
	h.set(func() {
		for dev, uid := range h.pod {
			if uid == claimUID {
				delete(h.pod, dev)
			}
		}
	})
	h.step("after return")
	return nil
}

// cluster is a fake API server and event sink.
type cluster struct {
	mu      sync.Mutex
	claims  map[types.NamespacedName]*resourceapi.ResourceClaim
	pods    map[types.UID]*corev1.Pod
	writes  int // that changed something
	reads   int // of claims
	err     error
	podsErr error // fails only the list of pods
	hang    bool
	latency time.Duration
	step    func(string)
	events  []string
}

func newCluster() *cluster {
	return &cluster{claims: map[types.NamespacedName]*resourceapi.ResourceClaim{}, pods: map[types.UID]*corev1.Pod{}, step: func(string) {}}
}

func (cl *cluster) wait(ctx context.Context) error {
	cl.mu.Lock()
	hang := cl.hang
	latency := cl.latency
	err := cl.err
	cl.mu.Unlock()
	if hang {
		<-ctx.Done()
		return ctx.Err()
	}
	if latency > 0 {
		select {
		case <-time.After(latency):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func notFound(name string) error {
	return apierrors.NewNotFound(schema.GroupResource{Group: "resource.k8s.io", Resource: "resourceclaims"}, name)
}

func (cl *cluster) Claim(ctx context.Context, name types.NamespacedName) (*resourceapi.ResourceClaim, error) {
	if err := cl.wait(ctx); err != nil {
		return nil, err
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.reads++
	if c := cl.claims[name]; c != nil {
		return c.DeepCopy(), nil
	}
	return nil, notFound(name.Name)
}

func (cl *cluster) WriteStatus(ctx context.Context, claim *resourceapi.ResourceClaim, change func(*resourceapi.ResourceClaim) bool) error {
	cl.step("before status")
	if err := cl.wait(ctx); err != nil {
		return err
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	c := cl.claims[types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}]
	if c == nil {
		return notFound(claim.Name)
	}
	if change(c) {
		cl.writes++
	}
	cl.step("after status")
	return nil
}

func (cl *cluster) OfNode(ctx context.Context) (claims []*resourceapi.ResourceClaim, pods map[types.UID]*corev1.Pod, err error) {
	if err := cl.wait(ctx); err != nil {
		return nil, nil, err
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.podsErr != nil {
		return nil, nil, cl.podsErr
	}

	pods = map[types.UID]*corev1.Pod{}
	for uid, pod := range cl.pods {
		pods[uid] = pod.DeepCopy()
	}
	for _, c := range cl.claims {
		claims = append(claims, c.DeepCopy())
		cl.reads++
	}
	return claims, pods, nil
}

func (cl *cluster) Event(about corev1.ObjectReference, _, reason, message string) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.events = append(cl.events, about.Kind+" "+about.Name+": "+reason+": "+message)
}

func (cl *cluster) texts() string {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return strings.Join(cl.events, "\n")
}

func (cl *cluster) set(f func()) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	f()
}

// add stores claims and creates their pods on the node.
func (cl *cluster) add(claims ...*resourceapi.ResourceClaim) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, c := range claims {
		cl.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}] = c.DeepCopy()
		for _, r := range c.Status.ReservedFor {
			cl.pods[r.UID] = &corev1.Pod{Namespace: c.Namespace, Name: r.Name, UID: r.UID}
		}
	}
}

// edit changes the stored copy of a claim.
func (cl *cluster) edit(c *resourceapi.ResourceClaim, change func(*resourceapi.ResourceClaim)) {
	cl.set(func() { change(cl.claims[nameOfClaim(c)]) })
}

func (cl *cluster) remove(c *resourceapi.ResourceClaim) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	delete(cl.claims, types.NamespacedName{Namespace: c.Namespace, Name: c.Name})
	for _, r := range c.Status.ReservedFor {
		delete(cl.pods, r.UID)
	}
}

func (cl *cluster) devices(c *resourceapi.ResourceClaim) []resourceapi.AllocatedDeviceStatus {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].DeepCopy().Status.Devices
}

// rig is an agent with fake hardware. start restarts it.
type rig struct {
	*Claims
	plugin kubeletplugin.DRAPlugin
	dir    string
	boot   string
	hw     *hardware
	api    *cluster
	rows   *state.Store
	log    io.Writer
}

func newRig(t testing.TB) *rig {
	t.Helper()
	r := &rig{dir: stateDir(t), boot: "boot-1", hw: newHardware(), api: newCluster(), log: io.Discard}
	r.start(t)
	return r
}

func (r *rig) start(t testing.TB) {
	t.Helper()
	r.open(t)
	if err := r.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.plugin = r.Plugin(driver)
}

// reboot restarts the agent on devices that have lost their settings.
func (r *rig) reboot(t testing.TB) {
	t.Helper()
	r.boot += "+1"
	clear(r.hw.vlan)
	r.start(t)
}

// prepared stores a claim and prepares it.
func (r *rig) prepared(t testing.TB, c *resourceapi.ResourceClaim) *resourceapi.ResourceClaim {
	t.Helper()
	r.api.add(c)
	r.mustPrepare(t, c)
	return c
}

// runFor starts the background work, and advances the synctest clock.
func (r *rig) runFor(t testing.TB, d time.Duration) {
	t.Helper()
	go r.Run(t.Context())
	wait(d)
	synctest.Wait()
}

func (r *rig) open(t testing.TB) {
	t.Helper()
	log := slog.New(slog.NewTextHandler(r.log, nil))
	var err error
	if r.rows, err = state.New(log, device.SRIOV); err != nil {
		t.Fatal(err)
	}

	var found []device.Device
	for i := range vfs {
		found = append(found, vf(i))
	}
	r.rows.OnDevices(device.SRIOV)(found)

	r.Claims, err = New(Config{
		Pools:    plainPools{},
		Node:     node,
		Driver:   driver,
		StateDir: r.dir,
		Boot:     r.boot,
		Managers: map[device.ManagerType]device.Manager{device.SRIOV: r.hw},
		Store:    r.rows,
		API:      r.api,
		Events:   r.api,
		Handover: r.hw,
		Log:      log,
	})
	if err != nil {
		t.Fatal(err)
	}

	claims := r.Claims
	t.Cleanup(func() { _ = claims.Close() })
}

// newClaim makes an allocated claim c of pod p: each device is a request "net<i>" of pool sriov-pool.
func newClaim(name, pod string, config map[string]string, devices ...int) *resourceapi.ResourceClaim {
	c := &resourceapi.ResourceClaim{
		Namespace: "default", Name: name, UID: types.UID("uid-" + name), Generation: 1,
		Status: resourceapi.ResourceClaimStatus{
			Allocation:  &resourceapi.AllocationResult{},
			ReservedFor: []resourceapi.ResourceClaimConsumerReference{{Resource: "pods", Name: pod, UID: types.UID("uid-" + pod)}},
		},
	}
	for i, d := range devices {
		request := fmt.Sprintf("net%d", i)
		c.Status.Allocation.Devices.Results = append(c.Status.Allocation.Devices.Results, resourceapi.DeviceRequestAllocationResult{
			Request: request,
			Driver:  driver,
			Pool:    node + "/sriov-pool",
			Device:  vfName(d),
		})
		if text := config[request]; text != "" {
			addConfig(c, resourceapi.AllocationConfigSourceClaim, driver, text, request)
		}
	}
	return c
}

func addConfig(c *resourceapi.ResourceClaim, source resourceapi.AllocationConfigSource, driver, text string, requests ...string) {
	c.Status.Allocation.Devices.Config = append(c.Status.Allocation.Devices.Config, resourceapi.DeviceAllocationConfiguration{
		Source:   source,
		Requests: requests,
		Opaque: &resourceapi.OpaqueDeviceConfiguration{
			Driver:     driver,
			Parameters: runtime.RawExtension{Raw: []byte(text)},
		},
	})
}

// basicClaim requests VF 0 in VLAN 1001 as sriov0.
func basicClaim() *resourceapi.ResourceClaim {
	return newClaim("c1", "p1", map[string]string{"net0": `{"vlan":1001,"podIfName":"sriov0"}`}, 0)
}

// claimInVLAN requests VFs in one VLAN.
func claimInVLAN(name, pod string, vlan int, devices ...int) *resourceapi.ResourceClaim {
	c := newClaim(name, pod, nil, devices...)
	addConfig(c, fromClaim, driver, fmt.Sprintf(`{"vlan":%d}`, vlan))
	return c
}

func resultOf(c *resourceapi.ResourceClaim, i int) *resourceapi.DeviceRequestAllocationResult {
	return &c.Status.Allocation.Devices.Results[i]
}

var errInjected = errors.New(injected)

func rawExtension(text string) *runtime.RawExtension { return &runtime.RawExtension{Raw: []byte(text)} }

// end marks the claim's pod as terminating.
func (cl *cluster) end(c *resourceapi.ResourceClaim) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, r := range c.Status.ReservedFor {
		cl.pods[r.UID].DeletionTimestamp = new(metav1.Now())
	}
}

// stateDir prefers tmpfs for tests, where simulated crashes do not depend on fsync and the
// property tests would mostly wait for it. Benchmarks use the disk.
func stateDir(t testing.TB) string {
	t.Helper()
	if _, benchmark := t.(*testing.B); !benchmark {
		if dir, err := os.MkdirTemp("/dev/shm", "weft-claim"); err == nil { //nolint:usetesting // t.TempDir cannot choose the file system
			t.Cleanup(func() { os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}

// plainPools gives no pool a permission.
type plainPools struct{}

func (plainPools) Pool(name string) v2alpha1.DevicePool { return v2alpha1.DevicePool{Name: name} }
