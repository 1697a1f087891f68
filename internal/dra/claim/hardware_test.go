// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	cdi "tags.cncf.io/container-device-interface/specs-go"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/pool"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// misuseLink leaves an XDP program and tuning on the pod's net1, if it has one.
func (tn *testNode) misuseLink(t *testing.T, ns kernel.Namespace) {
	t.Helper()
	if link, err := tn.kernel.Link(ns, "net1"); err == nil {
		tn.kernel.ChangeLink(ns, "net1", func(l *kernel.Link) { l.XDP = 42 })
		must(t, tn.kernel.SetTuning(ns, link.Index, kernel.Tuning{Attributes: map[uint16][]byte{13: {7}}}))
	}
}

func (tn *testNode) cdiSpec(t *testing.T, c *resourceapi.ResourceClaim) (spec cdi.Spec) {
	t.Helper()
	data, err := os.ReadFile(tn.cdiPath(c.UID))
	must(t, err)
	must(t, json.Unmarshal(data, &spec))
	return spec
}

// claimVFs allocates the first VFs to pod p1, each with the same parameters.
func (tn *testNode) claimVFs(count int, parameters string) *resourceapi.ResourceClaim {
	c := newClaim("c1", "p1", nil, make([]int, count)...)
	addConfig(c, fromClaim, driver, parameters)
	for i := range count {
		c.Status.Allocation.Devices.Results[i].Device = deviceName(i)
	}
	tn.api.add(c)
	return c
}

func TestNothingPassesToTheNextPodWithoutAHandOverRecord(t *testing.T) {
	for _, name := range []string{deviceName(0), "nic-eth1"} {
		tn := newTestNode(t, equippedHost(t))
		before := tn.kernel.Snapshot()
		c := tn.claim(name, `{"podIfName":"net1"}`)
		ns := tn.kernel.AddNamespace("/run/netns/s1")
		tn.mustPrepare(t, c)
		must(t, tn.attach(t, ns))
		tn.misuseLink(t, ns)
		must(t, os.Remove(tn.dir+"/handovers/s1.jsonl"))
		tn.kernel.DestroyNamespace(ns.Path)
		must(t, tn.unprepare(t, c))
		expect(t, "host", before, tn.kernel.Snapshot())
	}
}

// virtioHost has the NICs eth1 and eth2 on the given virtio devices.
func virtioHost(first, second int) *kerneltest.Host {
	m := kerneltest.NewHost()
	for i, n := range []int{first, second} {
		m.AddLink(host(), kernel.Link{Name: fmt.Sprint("eth", i+1), Kind: "device", Parent: fmt.Sprint("virtio/virtio", n), MAC: mac(i + 1), PermMAC: mac(i + 1)})
	}
	return m
}

func TestRenumberedNICIsFoundByItsPermanentMAC(t *testing.T) {
	tn := newTestNode(t, virtioHost(1, 2))
	c := tn.claim("nic-eth1", `{"podIfName":"net1"}`)
	tn.mustPrepare(t, c)
	must(t, tn.attach(t, tn.kernel.AddNamespace("/run/netns/s1")))
	tn.kernel = virtioHost(2, 1)
	tn.boot = "boot-2"
	before := tn.kernel.Snapshot()
	tn.start(t)
	expect(t, "host after recovery", before, tn.kernel.Snapshot())
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	must(t, tn.attach(t, ns))
	expectText(t, tn.kernel.Snapshot()["link /run/netns/s1 net1"], "mac="+mac(1).String())
	must(t, tn.unprepare(t, c))
	tn.kernel.DestroyNamespace(ns.Path)
	expect(t, "host", before, tn.kernel.Snapshot())
}

func TestNICThatReplacedAClaimedOneIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, virtioHost(1, 2))
		c := tn.claim("nic-eth1", "")
		tn.mustPrepare(t, c)
		other := net.HardwareAddr{2, 9, 9, 9, 9, 9}
		tn.kernel.ChangeLink(host(), "eth1", func(l *kernel.Link) { l.MAC, l.PermMAC = other, other })
		ns := tn.kernel.AddNamespace("/run/netns/s1")
		before := tn.kernel.Snapshot()
		expectText(t, tn.attach(t, ns), "no such link")
		must(t, tn.unprepare(t, c))
		expect(t, "host", before, tn.kernel.Snapshot())
	})
}

// The claim's status outlives a state directory that the reboot has emptied.
func TestStateOfAnEarlierBootIsNotRestored(t *testing.T) {
	tn := newTestNode(t, virtioHost(1, 2))
	c := tn.claim("nic-eth1", "")
	tn.mustPrepare(t, c)
	tn.api.set(func() {
		for _, stored := range tn.api.claims {
			data := stored.Status.Devices[0].Data
			data.Raw = []byte(strings.Replace(string(data.Raw), journal.BootID(), "earlier", 1))
		}
	})
	tn.kernel = virtioHost(1, 2)
	tn.dir = t.TempDir()
	tn.kernel.ChangeLink(host(), "eth1", func(l *kernel.Link) { l.MTU = 9000 })
	before := tn.kernel.Snapshot()
	tn.start(t)
	must(t, tn.unprepare(t, c))
	expect(t, "host", before, tn.kernel.Snapshot())
}

func TestMasterOfAPodsMacvlanIsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, equippedHost(t))
		for _, lower := range []string{"ens1f0v0", "eth1"} {
			tn.kernel.AddPodUpper(lower, "macvlan net1 of a pod")
		}
		for _, name := range []string{deviceName(0), "nic-eth1"} { // before the next scan
			c := tn.claim(name, "")
			expectText(t, tn.prepare(t, c)[c.UID].Err, "has macvlan net1 of a pod on top of it")
		}
		wait(time.Second)
		expectText(t, tn.withheld(t), "ens1f0v0 has macvlan net1 of a pod on top of it")
		if _, advertised := tn.rows.Device("nic-eth1"); advertised {
			t.Error("eth1 is advertised, want it withheld")
		}
	})
}

func TestWholePCINICHasTopologyAndRDMA(t *testing.T) {
	const addr = "0000:81:00.0"
	m := kerneltest.NewHost()
	m.AddPF(addr, "eth1", 0)
	m.ChangeFunction(addr, func(f *pci.Function) {
		f.PCIeRoot = "pci0000:80"
		f.NUMANode = 1
		f.RDMA = "mlx5_0"
	})
	m.ChangeLink(host(), "eth1", func(l *kernel.Link) { l.Up = false })
	m.ExclusiveRDMA()
	tn := newTestNode(t, m)
	c := tn.claim("nic-eth1", "")
	result := tn.prepare(t, c)[c.UID]
	must(t, result.Err)
	attributes := result.Devices[0].Metadata.Attributes
	expect(t, "pcieRoot", new("pci0000:80"), attributes["resource.kubernetes.io/pcieRoot"].StringValue)
	expect(t, "numaNode", new(int64(1)), attributes["resource.kubernetes.io/numaNode"].IntValue)
	expect(t, "rdma", new(true), attributes["rdma"].BoolValue)
	must(t, tn.attach(t, m.AddNamespace("/run/netns/s1")))
	expect(t, "node", "/dev/infiniband/uverbs0", tn.cdiSpec(t, c).Devices[0].ContainerEdits.DeviceNodes[0].Path)
	inPod, _ := m.RDMA(addr)
	must(t, tn.unprepare(t, c))
	back, _ := m.RDMA(addr)
	expect(t, "RDMA device on the host during and after the claim", []string{"", "mlx5_0"}, []string{inPod.Name, back.Name})
}

func TestVFMetadataHasItsTopologyAndPF(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := tn.claim(deviceName(2), "")
	attributes := tn.prepare(t, c)[c.UID].Devices[0].Metadata.Attributes
	expect(t, "pcieRoot", new("pci0000:00"), attributes["resource.kubernetes.io/pcieRoot"].StringValue)
	expect(t, "pfPciAddress", new(string(pf)), attributes["pfPciAddress"].StringValue)
	expect(t, "vfID", new(int64(2)), attributes["vfID"].IntValue)
}

func TestCDISpecFollowsAnRDMAMove(t *testing.T) {
	for n, killed := 0, true; killed; n++ {
		tn := newTestNode(t, equippedHost(t))
		tn.kernel.ExclusiveRDMA()
		c := tn.claim(deviceName(0), "")
		ns := tn.kernel.AddNamespace("/run/netns/s1")
		tn.mustPrepare(t, c)
		if killed = tn.killAt(t, n, func() { _ = tn.attach(t, ns) }); killed {
			must(t, tn.attach(t, ns))
		}
		expect(t, fmt.Sprint("node after a kill at step ", n), "/dev/infiniband/uverbs0", tn.cdiSpec(t, c).Devices[0].ContainerEdits.DeviceNodes[0].Path)
	}
}

func iommuHost(t *testing.T, count int) *kerneltest.Host {
	t.Helper()
	m := kerneltest.NewHost()
	m.AddPF(pf, "ens1f0", count)
	m.ChangeFunction(pf, func(f *pci.Function) { f.IOMMUGroup = "1" })
	must(t, m.SetNumVFs(pf, count))
	return m
}

func TestReboundVFNeverChangesItsPool(t *testing.T) {
	for _, restart := range []bool{false, true} {
		bubble(t, fmt.Sprint("restart=", restart), func(t *testing.T) {
			t.Helper()
			tn := newTestNode(t, iommuHost(t, 2))
			inVFIOPool := func(when string) {
				var devices []device.Device
				for _, row := range tn.rows.Devices() {
					devices = append(devices, row.Dev)
				}
				expect(t, "devices in the vfio-pci pool "+when, 0, len(pool.Assign(devices, tn.rows.Allocations(), []v2alpha1.DevicePool{
					{Name: "sriov-pool", Filter: &v2alpha1.DeviceFilter{Drivers: []string{"igbvf"}}},
					{Name: "vfio", Filter: &v2alpha1.DeviceFilter{Drivers: []string{"vfio-pci"}}},
				}).Pools["vfio"]))
			}

			c := tn.claimVFs(2, `{"driver":"vfio-pci"}`)
			bound := make(chan struct{})
			tn.kernel.Block("Bind "+string(kerneltest.VFAddr(pf, 1)), bound)
			go func() {
				wait(time.Second)
				inVFIOPool("during Prepare")
				close(bound)
			}()
			tn.mustPrepare(t, c)

			if restart {
				tn.start(t)
			}
			wait(time.Second)
			must(t, tn.unprepare(t, c))
			inVFIOPool("after Unprepare")

			must(t, tn.kernel.Rebind(vf0, "vfio-pci"))
			wait(time.Second)
			if dev, _ := tn.rows.Device(deviceName(0)); !dev.Matches(&v2alpha1.DeviceFilter{Drivers: []string{"vfio-pci"}}) {
				t.Error("want a VF that the administrator has bound to match vfio-pci")
			}
		})
	}
}

func TestSlowBindsRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, iommuHost(t, 8))
		before := tn.kernel.Snapshot()
		c := tn.claimVFs(8, `{"driver":"vfio-pci"}`)
		tn.kernel.OnStep(func(method string) {
			if method == "Unbind" {
				wait(2 * time.Second)
			}
		})
		tn.mustPrepare(t, c)
		must(t, tn.unprepare(t, c))
		expect(t, "host", before, tn.kernel.Snapshot())
	})
}

func TestKillDuringConcurrentBindsIsRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, iommuHost(t, 3))
		before := tn.kernel.Snapshot()
		c := tn.claimVFs(3, `{"driver":"vfio-pci","vlan":5}`)
		stuck := make(chan struct{})
		dir := t.TempDir()
		tn.kernel.Block("Bind "+string(vf0), stuck)
		go func() { // the other two are bound, and the agent changes nothing more
			wait(time.Second)
			must(t, os.CopyFS(dir, os.DirFS(tn.dir)))
			for _, method := range []string{"Unbind", "Bind", "SetVF"} {
				tn.kernel.Fail(method, os.ErrClosed)
			}
			close(stuck)
		}()
		expectText(t, tn.prepare(t, c)[c.UID].Err, "setup failed")
		for _, method := range []string{"Unbind", "Bind", "SetVF"} {
			tn.kernel.Fail(method, nil)
		}
		tn.dir = dir
		tn.start(t)
		expect(t, "host", before, tn.kernel.Snapshot())
	})
}

func TestContainersWithExtendedResourcesSeeOnlyTheirOwnVFs(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := tn.claimVFs(3, `{}`)
	c.Annotations = map[string]string{resourceapi.ExtendedResourceClaimAnnotation: "true"}
	for i, request := range []string{"container-0-request-0", "container-0-request-1", "container-1-request-0"} {
		c.Status.Allocation.Devices.Results[i].Request = request
	}
	tn.api.add(c)
	tn.mustPrepare(t, c)
	var got []string
	for _, d := range tn.cdiSpec(t, c).Devices {
		got = append(got, strings.TrimPrefix(d.ContainerEdits.Env[0], "PCIDEVICE_NETWORKDRIVER_CILIUM_IO_SRIOV_POOL="))
	}
	expect(t, "addresses", []string{"0000:03:10.0,0000:03:10.2", "0000:03:10.4"}, slices.Compact(got))
}
