// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/resourceslice"
	cdi "tags.cncf.io/container-device-interface/specs-go"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/publish"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

var vf0 = kerneltest.VFAddr(pf, 0)

const (
	linkParameters = `{"podIfName":"net1","mac":"02:00:00:00:00:07","mtu":1400,"ipv4Addr":"192.0.2.10/24","ipv6Addr":"2001:DB8::10/64"}`
	vfSettings     = `{"vlan":5,"vlanQoS":3,"vlanProto":"802.1ad","trust":"on","spoofchk":"off","linkState":"enable","minTxRate":10,"maxTxRate":100}`
	vfioParameters = `{"driver":"vfio-pci","vhostNet":true,"vlan":5,"mac":"02:00:00:00:00:07"}`
)

// equippedHost gives the first VF an IOMMU group, an RDMA device and an 802.1ad VLAN, and has a spare NIC.
func equippedHost(t *testing.T) *kerneltest.Host {
	t.Helper()
	m := newHost(t)
	m.ChangeFunction(vf0, func(f *pci.Function) {
		f.IOMMUGroup = "7"
		f.RDMA = "mlx5_1"
	})
	must(t, m.SetVF(pf, 0, kernel.VFChange{VLAN: new(77), QinQ: true}))
	m.AddLink(host(), kernel.Link{Name: "eth1", Kind: "device", Parent: "virtio/virtio1", MAC: mac(1), MinMTU: 128, MaxMTU: 1500})
	m.ChangeLink(host(), "ens1f0v0", func(l *kernel.Link) { l.MinMTU, l.MaxMTU = 68, 9216 })
	return m
}

// Pool gives only sriov-pool the administrator's permissions.
func (tn *testNode) Pool(name string) v2alpha1.DevicePool {
	return v2alpha1.DevicePool{AllowVFIO: name == "sriov-pool", AllowTrust: name == "sriov-pool"}
}

// claim allocates a device to pod p1.
func (tn *testNode) claim(name, parameters string) *resourceapi.ResourceClaim {
	c := newClaim("c1", "p1", map[string]string{"net0": parameters}, 0)
	c.Status.Allocation.Devices.Results[0].Device = name
	tn.api.add(c)
	return c
}

func (tn *testNode) attach(t *testing.T, ns kernel.Namespace) error {
	t.Helper()
	_, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: "uid-p1", ID: "s1", Namespace: ns.Path})
	return err
}

// withheld returns the publisher's problems for a pool of all devices.
func (tn *testNode) withheld(t *testing.T) string {
	t.Helper()
	var devices []device.Device
	for _, row := range tn.rows.Devices() {
		devices = append(devices, row.Dev)
	}
	pools := []v2alpha1.DevicePool{{Name: "sriov-pool", Filter: &v2alpha1.DeviceFilter{}}}
	built, problems := publish.Build(publish.Config{Driver: driver, Node: node, Pools: pools}, devices, tn.rows.Allocations(), resourceslice.DriverResources{})
	if n := len(built.Pools["n1/sriov-pool"].Slices[0].Devices); n != len(devices)-len(problems) {
		t.Errorf("published %d of %d devices with problems %v", n, len(devices), problems)
	}
	return fmt.Sprint(problems)
}

// edits prepares a claim and resolves its first device's CDI ID.
func (tn *testNode) edits(t *testing.T, c *resourceapi.ResourceClaim) (env, nodes []string) {
	t.Helper()
	result := tn.prepare(t, c)[c.UID]
	must(t, result.Err)
	data, err := os.ReadFile(tn.cdiPath(c.UID))
	must(t, err)
	var spec cdi.Spec
	must(t, json.Unmarshal(data, &spec))
	must(t, cdi.ValidateVersion(&spec))
	expect(t, "CDI IDs", []string{spec.Kind + "=" + spec.Devices[0].Name}, result.Devices[0].CDIDeviceIDs)
	expect(t, "metadata", new(string(vf0)), result.Devices[0].Metadata.Attributes["resource.kubernetes.io/pciBusID"].StringValue)
	for _, n := range spec.Devices[0].ContainerEdits.DeviceNodes {
		nodes = append(nodes, n.Path)
	}
	return spec.Devices[0].ContainerEdits.Env, nodes
}

func expect[T any](t *testing.T, what string, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func expectText(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want it to contain %q", got, want)
	}
}

// killAt runs f as if the agent died before its nth kernel change: later changes fail, and the
// next agent starts from the journal as it was at that moment. It reports whether f got that far.
func (tn *testNode) killAt(t *testing.T, n int, f func()) (killed bool) {
	t.Helper()
	failAll := func(err error) {
		for _, method := range []string{"Move", "SetUp", "Rename", "Restore", "SetVF", "Configure", "Unbind", "Bind", "MoveRDMA", "SetTuning"} {
			tn.kernel.Fail(method, err)
		}
	}
	dir := t.TempDir()
	tn.kernel.OnStep(func(method string) {
		if method == "AddDummy" || method == "Remove" { // discovery's probe
			return
		}
		if n--; n == -1 {
			if err := os.CopyFS(dir, os.DirFS(tn.dir)); err != nil {
				t.Error(err)
			}
			failAll(errors.New("killed"))
		}
	})
	f()
	tn.kernel.OnStep(nil)
	if n < 0 {
		failAll(nil)
		tn.dir = dir
		tn.start(t)
	}
	return n < 0
}

// After a kill at any step, the kubelet's repeated calls give the pod its device and restore the host.
func TestKillAtEveryKernelStep(t *testing.T) {
	const inPod = "mac=02:00:00:00:00:07 mtu=1400 up=true"
	for name, c := range map[string]struct{ device, parameters, object, want string }{
		"VF with RDMA": {deviceName(0), linkParameters, "link /run/netns/s1 net1", inPod},
		"whole NIC":    {"nic-eth1", linkParameters, "link /run/netns/s1 net1", inPod},
		"VF settings":  {deviceName(0), vfSettings, "vf " + string(vf0), "vlan=5 qos=3 trust=true spoof=false qinq=true link=1 rate=10-100"},
		"VFIO":         {deviceName(0), vfioParameters, "function " + string(vf0), "vfio-pci"},
	} {
		for stage := range 3 {
			bubble(t, fmt.Sprint(name, " ", []string{"prepare", "attach", "unprepare"}[stage]), func(t *testing.T) {
				t.Helper()
				for n, killed := 0, true; killed; n++ {
					tn := newTestNode(t, equippedHost(t))
					tn.kernel.ExclusiveRDMA()
					ns := tn.kernel.AddNamespace("/run/netns/s1")
					before := tn.kernel.Snapshot()
					claim := tn.claim(c.device, c.parameters)

					for i, call := range []func() error{
						func() error { return tn.prepare(t, claim)[claim.UID].Err },
						func() error { return tn.attach(t, ns) },
						func() error { return tn.unprepare(t, claim) },
					} {
						if i == stage {
							killed = tn.killAt(t, n, func() { _ = call() })
							wait(time.Second) // for discovery
						}
						must(t, call())
						if i == 1 {
							expectText(t, tn.kernel.Snapshot()[c.object], c.want)
							tn.misuseLink(t, ns)
						}
					}

					expect(t, fmt.Sprint("host after a kill at step ", n), before, tn.kernel.Snapshot())
					rdma, _ := tn.kernel.RDMA(vf0)
					expect(t, "RDMA device on the host", "mlx5_1", rdma.Name)
					tn.expectClean(t)
				}
			})
		}
	}
}

func TestAddresses(t *testing.T) {
	for _, byCNI := range []bool{false, true} {
		tn := newTestNode(t, newHost(t))
		c := tn.claim(deviceName(0), linkParameters)
		ns := tn.kernel.AddNamespace("/run/netns/s1")
		tn.mustPrepare(t, c)
		if byCNI {
			tn.moveVF(t, host(), ns)
		}
		must(t, tn.attach(t, ns))
		expectText(t, tn.kernel.Snapshot()["link /run/netns/s1 net1"], "addrs=[192.0.2.10/24 2001:db8::10/64]")
		expect(t, "networkData", &resourceapi.NetworkDeviceData{
			InterfaceName:   "net1",
			HardwareAddress: "02:00:00:00:00:07",
			IPs:             []string{"192.0.2.10/24", "2001:db8::10/64"},
		}, tn.api.devices(c)[0].NetworkData)
		tn.moveVF(t, ns, tn.kernel.AddNamespace("/run/netns/inner"))
		if err := tn.attach(t, ns); !errors.Is(err, handover.ErrLinkLeft) {
			t.Errorf("after the pod moved its link: %v", err)
		}
	}
}

func (tn *testNode) moveVF(t *testing.T, from, to kernel.Namespace) {
	t.Helper()
	link, err := tn.kernel.LinkOf(from, vf0)
	must(t, err)
	_, err = tn.kernel.Move(from, link.Index, to, "net1")
	must(t, err)
}

func TestRejectedBeforeAnyChange(t *testing.T) {
	for want, c := range map[string]struct{ device, pool, class, parameters string }{
		"driver: not allowed in pool other":           {deviceName(0), "other", `{}`, vfioParameters},
		"vhostNet: not allowed in pool other":         {deviceName(0), "other", `{}`, `{"vhostNet":true}`},
		"trust on: not allowed in pool other":         {deviceName(0), "other", `{"trust":"on"}`, `{}`},
		"spoofchk off: not allowed in pool other":     {deviceName(0), "other", `{}`, `{"spoofchk":false}`},
		"maxTxRate 10: eth1 is not an SR-IOV VF":      {"nic-eth1", "sriov-pool", `{}`, `{"maxTxRate":10}`},
		"vlanQoS: needs the parameter vlan":           {deviceName(0), "sriov-pool", `{"vlan":5}`, `{"vlan":0,"vlanQoS":3}`},
		"has no IOMMU group":                          {deviceName(1), "sriov-pool", `{}`, vfioParameters},
		"driver vfio-pci: eth1 is not an SR-IOV VF":   {"nic-eth1", "sriov-pool", `{}`, `{"driver":"vfio-pci"}`},
		"mtu: cannot be used with driver":             {deviceName(0), "sriov-pool", `{"mtu":1400}`, vfioParameters},
		"mtu 9217: ens1f0v0 supports only 68 to 9216": {deviceName(0), "sriov-pool", `{"vlan":5}`, `{"mtu":9217}`},
		"mtu 127: eth1 supports only 128 to 1500":     {"nic-eth1", "sriov-pool", `{}`, `{"mtu":127}`},
		"interfaceSysctlIPv4: typo is not":            {deviceName(0), "sriov-pool", `{"vlan":5}`, `{"interfaceSysctlIPv4":{"typo":"1"}}`},
	} {
		tn := newTestNode(t, equippedHost(t))
		tn.kernel.Fail("CheckSysctl typo", fs.ErrNotExist)
		claim := tn.claim(c.device, c.parameters)
		calls := tn.kernel.Calls()
		claim.Status.Allocation.Devices.Results[0].Pool = "n1/" + c.pool
		addConfig(claim, fromClass, driver, c.class)
		tn.api.add(claim)
		expectText(t, tn.prepare(t, claim)[claim.UID].Err, want)
		expect(t, "kernel calls", calls, tn.kernel.Calls())
		tn.expectClean(t)
	}
}

func TestSafeValuesNeedNoPermission(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	must(t, tn.kernel.SetVF(pf, 0, kernel.VFChange{Trust: new(true), Spoof: new(false)}))
	claim := tn.claim(deviceName(0), `{"trust":"off","spoofchk":"on"}`)
	claim.Status.Allocation.Devices.Results[0].Pool = "n1/other"
	tn.api.add(claim)
	tn.mustPrepare(t, claim)
	expectText(t, tn.kernel.Snapshot()["vf "+string(vf0)], "trust=false spoof=true")
}

func TestVFIOClaim(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim(deviceName(0), vfioParameters)
	env, nodes := tn.edits(t, c)
	expect(t, "environment", []string{"PCIDEVICE_NETWORKDRIVER_CILIUM_IO_SRIOV_POOL=0000:03:10.0", "PCIDEVICE_C1_NET0=0000:03:10.0"}, env)
	expect(t, "nodes", []string{"/dev/vfio/vfio", "/dev/vfio/7", "/dev/vhost-net", "/dev/net/tun"}, nodes)

	tn.kernel = equippedHost(t)
	tn.boot = "boot-2"
	tn.kernel.ChangeFunction(vf0, func(f *pci.Function) {
		f.IOMMUGroup = "0"
		f.NoIOMMU = true
	})
	before := tn.kernel.Snapshot()
	tn.start(t)
	expectText(t, tn.kernel.Snapshot()["function "+string(vf0)], "vfio-pci")
	_, nodes = tn.edits(t, c)
	expect(t, "group after the reboot", "/dev/vfio/noiommu-0", nodes[1])
	must(t, tn.unprepare(t, c))
	expect(t, "host", before, tn.kernel.Snapshot())
	if _, err := os.Stat(tn.cdiPath(c.UID)); err == nil {
		t.Error("the CDI spec was not removed")
	}
}

// For a VF that the administrator bound, a reboot blocks the pod until it is bound again,
// and the MAC that the application left on the PF is reset.
func TestPreboundVFIO(t *testing.T) {
	m := equippedHost(t)
	must(t, m.Rebind(vf0, "vfio-pci"))
	tn := newTestNode(t, m)
	before := m.Snapshot()
	c := tn.claim(deviceName(0), "")
	tn.mustPrepare(t, c)
	tn.kernel = equippedHost(t)
	tn.boot = "boot-2"
	tn.start(t)
	expectText(t, tn.Ready("uid-p1"), "no longer bound to vfio-pci")
	must(t, tn.kernel.Rebind(vf0, "vfio-pci"))
	tn.mustPrepare(t, c)
	must(t, tn.kernel.SetVF(pf, 0, kernel.VFChange{MAC: mac(9)}))
	must(t, tn.unprepare(t, c))
	expect(t, "host", before, tn.kernel.Snapshot())
}

func TestRDMA(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		tn := newTestNode(t, equippedHost(t))
		if exclusive {
			tn.kernel.ExclusiveRDMA()
		}
		dev, _ := tn.rows.Device(deviceName(0))
		expect(t, "attribute", new(true), dev.Attributes()["rdma"].BoolValue)
		c, _ := tn.given(t)
		_, nodes := tn.edits(t, c)                                                                             // a repeated Prepare, while the pod has the device
		verbs := map[bool]string{false: "/dev/infiniband/uverbs1", true: "/dev/infiniband/uverbs0"}[exclusive] // a move renumbers it
		expect(t, "nodes", []string{verbs, "/dev/infiniband/rdma_cm"}, nodes)
		expectText(t, tn.kernel.Snapshot()["link /run/netns/s1 sriov0"], "up=true")
		onHost, _ := tn.kernel.RDMA(vf0)
		expect(t, "moved into the pod", exclusive, onHost.Name == "")
	}
}

func TestCDISpecFollowsRenumbering(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim(deviceName(0), `{"driver":"vfio-pci"}`)
	tn.mustPrepare(t, c)
	tn.kernel.ChangeFunction(vf0, func(f *pci.Function) { f.IOMMUGroup = "8" })
	_, err := tn.handover.Nodes(t.Context(), "uid-p1")
	must(t, err)
	spec, _ := os.ReadFile(tn.cdiPath(c.UID))
	expectText(t, string(spec), "/dev/vfio/8")
}

func TestCDISpecFollowsRecreatedVFWithoutHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, equippedHost(t))
		c := tn.claim(deviceName(0), vfioParameters)
		tn.mustPrepare(t, c)
		go tn.Run(t.Context())
		wait(time.Minute)
		must(t, errors.Join(tn.kernel.SetNumVFs(pf, 0), tn.kernel.SetNumVFs(pf, vfs)))
		tn.kernel.ChangeFunction(vf0, func(f *pci.Function) { f.IOMMUGroup = "8" })
		wait(time.Minute)
		spec, _ := os.ReadFile(tn.cdiPath(c.UID))
		expectText(t, string(spec), "/dev/vfio/8")
		expectText(t, tn.kernel.Snapshot()["function "+string(vf0)], "vfio-pci")
	})
}

func TestPassOnResetsTheDevice(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim(deviceName(0), `{"driver":"vfio-pci","vlan":5}`)
	tn.mustPrepare(t, c)
	prepared := tn.kernel.Snapshot()
	must(t, tn.kernel.SetVF(pf, 0, kernel.VFChange{MAC: mac(9)}))
	tn.kernel.ChangeFunction(vf0, func(f *pci.Function) { f.IOMMUGroup = "8" })
	must(t, tn.passOn(t.Context(), c.UID, "uid-p1", "uid-p2"))
	expect(t, "host", prepared, tn.kernel.Snapshot())
	spec, _ := os.ReadFile(tn.cdiPath(c.UID))
	expectText(t, string(spec), "/dev/vfio/8")
}

func TestNICTakenBackByTheHost(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim("nic-eth1", "")
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	tn.mustPrepare(t, c)
	must(t, tn.attach(t, ns))
	link, err := tn.kernel.Link(ns, "eth1")
	must(t, err)
	_, err = tn.kernel.Move(ns, link.Index, host(), "eth1")
	must(t, err)
	tn.kernel.ChangeLink(host(), "eth1", func(l *kernel.Link) {
		l.Up = true
		l.Master = "br0"
	})
	inUse := tn.kernel.Snapshot()
	for range 2 { // in the running sandbox, then as a new hand-over
		expectText(t, tn.attach(t, ns), "the host is using the NIC")
		must(t, tn.handover.Detach(t.Context(), "s1"))
	}
	must(t, tn.unprepare(t, c))
	expect(t, "host", inUse, tn.kernel.Snapshot())
}
