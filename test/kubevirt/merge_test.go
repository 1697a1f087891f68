// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kubevirt_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	v1 "kubevirt.io/api/core/v1"
	diskutils "kubevirt.io/kubevirt/pkg/ephemeral-disk-utils"
	"kubevirt.io/kubevirt/pkg/network/cache"
	"kubevirt.io/kubevirt/pkg/network/controllers"
	"kubevirt.io/kubevirt/pkg/network/pod/annotations"
	network "kubevirt.io/kubevirt/pkg/network/setup"
	"kubevirt.io/kubevirt/pkg/virt-launcher/virtwrap/api"

	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/test/kubevirt"
	"github.com/weftnet/weft/vmistatus"
	"github.com/weftnet/weft/vmistatus/podcache"
)

const seeds = 1000

func TestMain(m *testing.M) {
	diskutils.MockDefaultOwnershipManager() // KubeVirt would chown its cache files to the user qemu
	m.Run()
}

// netstat is the interface through which virt-handler calls either merge.
type netstat interface {
	UpdateStatus(*v1.VirtualMachineInstance, *api.Domain) error
	Teardown(*v1.VirtualMachineInstance)
}

// cacheRoot moves KubeVirt's pod interface cache under a temporary directory.
type cacheRoot string

func (r cacheRoot) New(path string) *cache.Cache {
	return cache.CacheCreator{}.New(filepath.Join(string(r), path))
}

// clusterConfig is KubeVirt's configuration.
type clusterConfig struct {
	// podStatus is the feature gate NetworkDevicesWithDRA, which is on by default. With it, virt-controller adds the
	// source pod-status.
	podStatus bool
}

func (c clusterConfig) NetworkDevicesWithDRAGateEnabled() bool { return c.podStatus }

func (clusterConfig) GetNetworkBindings() map[string]v1.InterfaceBindingPlugin {
	return map[string]v1.InterfaceBindingPlugin{"vhostuser": {}}
}

// vm holds the inputs of one merge.
type vm struct {
	t        *testing.T
	config   clusterConfig
	root     cacheRoot
	vmi      v1.VirtualMachineInstance
	domain   api.Domain
	warnings []vmistatus.Warning
}

func newVM(t *testing.T) *vm {
	t.Helper()
	v := &vm{t: t, root: cacheRoot(t.TempDir())}
	v.vmi.Namespace, v.vmi.Name, v.vmi.UID = "ns", "vm", "uid"
	return v
}

func mac(i int) string { return fmt.Sprintf("02:00:00:00:ab:%02x", i) }

// network adds a bridge interface to the spec. The name "default" selects the pod network.
func (v *vm) network(name string) *v1.Interface {
	n := *v1.DefaultPodNetwork()
	if name != n.Name {
		n = v1.Network{Name: name, NetworkSource: v1.NetworkSource{Multus: &v1.MultusNetwork{NetworkName: name}}}
	}
	v.vmi.Spec.Networks = append(v.vmi.Spec.Networks, n)
	list := &v.vmi.Spec.Domain.Devices.Interfaces
	*list = append(*list, v1.Interface{Name: name, InterfaceBindingMethod: v1.InterfaceBindingMethod{Bridge: &v1.InterfaceBridge{}}})
	return &(*list)[len(*list)-1]
}

// claimedNetwork adds a network from a ResourceClaim, and the entry that virt-controller gives it.
func (v *vm) claimedNetwork(name string) {
	source := v1.NetworkSource{ResourceClaim: &v1.ClaimRequest{ClaimName: name, RequestName: "net"}}
	v.vmi.Spec.Networks = append(v.vmi.Spec.Networks, v1.Network{Name: name, NetworkSource: source})

	list := &v.vmi.Spec.Domain.Devices.Interfaces
	*list = append(*list, v1.Interface{Name: name, Binding: &v1.PluginBinding{Name: "vhostuser"}})

	v.vmi.Status.Interfaces = append(v.vmi.Status.Interfaces, vmistatus.Interface{Name: name, InfoSource: "pod-status"})
}

func (v *vm) nic(name, mac string) *api.Interface {
	list := &v.domain.Spec.Devices.Interfaces
	*list = append(*list, api.Interface{Alias: api.NewUserDefinedAlias(name), MAC: &api.MAC{MAC: mac}})
	return &(*list)[len(*list)-1]
}

// masquerade adds the pod network with masquerade binding, and its NIC.
func (v *vm) masquerade(mac string) {
	spec := v.network("default")
	spec.Bridge, spec.Masquerade = nil, &v1.InterfaceMasquerade{}
	v.nic("default", mac)
}

func (v *vm) sriov(spec *v1.Interface, mac string) {
	spec.Bridge, spec.SRIOV, spec.MacAddress = nil, &v1.InterfaceSRIOV{}, mac
	v.domain.Spec.Devices.HostDevices = append(v.domain.Spec.Devices.HostDevices, api.HostDevice{Alias: api.NewUserDefinedAlias("sriov-" + spec.Name)})
}

func (v *vm) guest(name, mac string, ips ...string) {
	g := api.InterfaceStatus{InterfaceName: name, Mac: mac, IPs: ips}
	if len(ips) > 0 {
		g.Ip = ips[0]
	}
	v.domain.Status.Interfaces = append(v.domain.Status.Interfaces, g)
}

// podIPs writes the pod interface cache with KubeVirt's code.
func (v *vm) podIPs(name string, ips ...string) {
	if len(ips) == 0 {
		return
	}
	if err := cache.WritePodInterfaceCache(v.root, "uid", name, &cache.PodIfaceCacheData{PodIP: ips[0], PodIPs: ips}); err != nil {
		v.t.Fatal(err)
	}
}

func (v *vm) corruptCache(name string) {
	v.podIPs(name, "192.0.2.1")
	if err := os.Truncate(filepath.Join(string(v.root), podcache.DefaultRoot, "uid", name), 0); err != nil {
		v.t.Fatal(err)
	}
}

// merge runs KubeVirt's merge, and Weft's through the adapter.
func (v *vm) merge() (theirs, ours []vmistatus.Interface) {
	run := func(n netstat) []vmistatus.Interface {
		vmi := v.vmi.DeepCopy()
		if err := n.UpdateStatus(vmi, v.domain.DeepCopy()); err != nil {
			v.t.Fatalf("UpdateStatus of %T: %v", n, err)
		}
		return vmi.Status.Interfaces
	}
	return run(network.NewNetStateWithCustomFactory(v.config, v.root)), run(kubevirt.NetStat{
		NetStat: vmistatus.NewNetStat(podcache.New(filepath.Join(string(v.root), podcache.DefaultRoot))),
		Warn:    func(_ *v1.VirtualMachineInstance, w vmistatus.Warning) { v.warnings = append(v.warnings, w) },
	})
}

// generate returns a random VM that has none of the features in TestIntendedDifferences.
func generate(t *testing.T, r *rand.Rand) *vm {
	t.Helper()
	v := newVM(t)
	oneIn := func(n int) bool { return r.IntN(n) == 0 }
	some := func(i int, formats ...string) (ips []string) {
		for _, f := range formats {
			if oneIn(2) {
				ips = append(ips, fmt.Sprintf(f, i+1))
			}
		}
		return ips
	}

	v.config.podStatus = oneIn(2)
	attached := "multus-status"
	if v.config.podStatus {
		attached = "multus-status, pod-status"
	}

	names := []string{"default", "red", "green", "blue", "grey"}
	for i, pick := range r.Perm(len(names))[:1+r.IntN(len(names))] {
		name := names[pick]
		primary := pick == 0
		spec := v.network(name)
		if primary && oneIn(2) {
			spec.Bridge, spec.Masquerade = nil, &v1.InterfaceMasquerade{}
		}
		if oneIn(2) {
			previous := vmistatus.Interface{Name: name, PodInterfaceName: "eth0", IP: "203.0.113.9", IPs: []string{"203.0.113.9"}}
			if !primary {
				previous.PodInterfaceName = vmistatus.HashedName(name)
				previous.InfoSource = attached
			}
			v.vmi.Status.Interfaces = append(v.vmi.Status.Interfaces, previous)
		}
		switch {
		case !primary && i > 0 && oneIn(6): // being plugged or unplugged
			if oneIn(2) {
				spec.State = v1.InterfaceStateAbsent
			}
			continue
		case !primary && oneIn(4):
			v.sriov(spec, mac(i))
		default:
			nic := v.nic(name, mac(i))
			if oneIn(3) {
				nic.Driver = &api.InterfaceDriver{Queues: new(1 + r.UintN(8))}
			}
			if oneIn(4) {
				nic.LinkState = &api.LinkState{State: "down"}
			}
		}
		v.podIPs(name, some(i, "fd10:%d::4", "10.%d.0.5", "fd10:%d::5")...)
		if !oneIn(4) {
			v.guest(fmt.Sprint("eth", i), mac(i), some(i, "fd20:%d::7", "10.%d.0.5", "192.168.%d.7", "fd10:%d::5", "169.254.0.%d", "fe80::%d")...)
		}
	}

	if v.config.podStatus && oneIn(3) {
		v.claimedNetwork("claimed")
		if oneIn(2) {
			v.nic("claimed", mac(50))
		}
	}

	for i := range r.IntN(vmistatus.MaxGuestOnly + 1) {
		v.guest(fmt.Sprint("br", i), mac(100+i), some(i, "172.17.%d.1", "fd30:%d::1", "fe80::b:%d")...)
	}
	g := v.domain.Status.Interfaces
	r.Shuffle(len(g), func(i, j int) { g[i], g[j] = g[j], g[i] })
	return v
}

func TestMergeMatchesKubeVirt(t *testing.T) {
	for seed := range uint64(seeds) {
		theirs, ours := generate(t, rand.New(rand.NewPCG(seed, 0))).merge()
		if !vmistatus.Equal(theirs, ours) {
			t.Fatalf("seed %d (-KubeVirt +Weft):\n%s", seed, cmp.Diff(theirs, ours))
		}
	}
}

// launcher returns a pod whose network-status lists the default network and these networks.
func launcher(networks []vmistatus.PodNetwork) *corev1.Pod {
	attached := []vmistatus.PodNetwork{{Name: "pods", Interface: "eth0", Default: true}}
	for _, n := range networks {
		n.Name = "ns/" + n.Name
		attached = append(attached, n)
	}

	status, _ := json.Marshal(attached)
	pod := &corev1.Pod{}
	pod.Annotations = map[string]string{vmistatus.NetworkStatusAnnotation: string(status)}
	return pod
}

// The pod has a random subset of the networks that KubeVirt's generator requested.
func TestUpdateFromPodMatchesKubeVirt(t *testing.T) {
	for seed := range uint64(seeds) {
		r := rand.New(rand.NewPCG(seed, 0))
		v := generate(t, r)
		v.vmi.Status.Interfaces, _ = v.merge()

		generated, err := annotations.NewGenerator(v.config).Generate(&v.vmi)
		if err != nil {
			t.Fatal(err)
		}
		requested, err := vmistatus.ParseNetworkStatus(generated["k8s.v1.cni.cncf.io/networks"])
		if err != nil {
			t.Fatal(err)
		}
		controller := controllers.NewVMIStatusUpdater(v.config)
		if v.config.podStatus { // only virt-controller adds that source
			if err := controller.Update(&v.vmi, launcher(requested)); err != nil {
				t.Fatal(err)
			}
			v.vmi.Status.Interfaces, _ = v.merge()
		}
		pod := launcher(slices.DeleteFunc(requested, func(vmistatus.PodNetwork) bool { return r.IntN(4) == 0 }))

		ours, err := vmistatus.FromPodStatus(&v.vmi, pod)
		if err != nil {
			t.Fatal(err)
		}
		if err := controller.Update(&v.vmi, pod); err != nil {
			t.Fatal(err)
		}
		theirs := v.vmi.Status.Interfaces
		if vmistatus.LookupDefault(v.vmi.Spec.Networks) == nil {
			// Intended difference: without a primary network Weft keeps the merge's first entry
			// first, while KubeVirt reorders by spec. Compare without regard to order.
			theirs, ours = slices.Insert(theirs, 0, vmistatus.Interface{}), slices.Insert(ours, 0, vmistatus.Interface{})
		}
		if !vmistatus.Equal(theirs, ours) {
			t.Fatalf("seed %d (-KubeVirt +Weft):\n%s", seed, cmp.Diff(theirs, ours))
		}
	}
}

func TestAdapterSurvivesUnreadableSource(t *testing.T) {
	v := newVM(t)
	v.network("default")
	v.nic("default", mac(1))
	v.corruptCache("default")
	_, ours := v.merge() // fails the test on an error
	if len(ours) != 1 || ours[0].MAC != mac(1) {
		t.Errorf("got %+v, want only the NIC", ours)
	}
	if len(v.warnings) != 1 || v.warnings[0].Code != vmistatus.SourceUnreadable {
		t.Errorf("got the warnings %v, want one of an unreadable source", v.warnings)
	}
}

// TestIntendedDifferences lists where Weft departs from KubeVirt. Each case starts with one NIC,
// "lan", and pins both results. vmistatus/README.md summarizes the list.
func TestIntendedDifferences(t *testing.T) {
	for name, c := range map[string]struct {
		setup        func(*vm)
		theirs, ours string // see summary
		alerts       bool   // counts toward weft_vmi_differs
	}{
		"Windows loopback and zones": {func(v *vm) {
			v.guest("Ethernet", mac(1), "fe80::5%3", "10.0.0.5")
			v.guest("Loopback Pseudo-Interface 1", "", "127.0.0.1")
		}, "lan/Ethernet[10.0.0.5] /Loopback Pseudo-Interface 1[127.0.0.1]", "lan/Ethernet[10.0.0.5 fe80::5]", false},
		"BSD loopback": {func(v *vm) {
			v.guest("lo0", "00:00:00:00:00:00", "127.0.0.1", "fe80::1")
		}, "lan/[] /lo0[127.0.0.1 fe80::1]", "lan/[]", false},
		"usable before link-local": {func(v *vm) {
			v.guest("eth0", mac(1), "fe80::5", "fd00::5")
		}, "lan/eth0[fe80::5 fd00::5]", "lan/eth0[fd00::5 fe80::5]", false},
		"canonical, unique addresses": {func(v *vm) {
			v.guest("eth0", mac(1), "FD00::05", "fd00::5")
		}, "lan/eth0[FD00::05 fd00::5]", "lan/eth0[fd00::5]", false},
		"a VLAN adds addresses and does not rename": {func(v *vm) {
			v.guest("eth0", mac(1), "10.0.0.5")
			v.guest("eth0.7", mac(1), "10.0.7.5")
		}, "lan/eth0.7[10.0.0.5]", "lan/eth0[10.0.0.5 10.0.7.5]", false},
		"a VLAN without addresses clears nothing": {func(v *vm) {
			v.guest("eth0", mac(1), "10.0.0.5")
			v.guest("eth0.7", mac(1))
		}, "lan/eth0.7[]", "lan/eth0[10.0.0.5]", true},
		"guest-only interfaces with one MAC": {func(v *vm) {
			v.guest("cali1", mac(9))
			v.guest("cali2", mac(9))
		}, "lan/[] /cali2[]", "lan/[] /cali1[]", false},
		"two NICs with one MAC": {func(v *vm) {
			v.network("red")
			v.nic("red", mac(1))
			v.guest("eth0", mac(1), "10.0.0.5")
			v.guest("eth1", mac(1), "10.0.1.5")
		}, "lan/eth1[10.0.0.5] red/[]", "lan/eth0[10.0.0.5] red/eth1[10.0.1.5]", true},
		"MACs match in any notation": {func(v *vm) {
			v.sriov(v.network("vf"), "02-00-00-00-AB-02")
			v.guest("eth1", mac(2), "10.0.1.5")
		}, "lan/[] vf/[] /eth1[10.0.1.5]", "lan/[] vf/eth1[10.0.1.5]", true},
		"MACs match without leading zeros": {func(v *vm) {
			v.guest("en1", "2:0:0:0:ab:1", "10.0.0.5")
		}, "lan/[] /en1[10.0.0.5]", "lan/en1[10.0.0.5]", true},
		"masquerade without a pod address": {func(v *vm) {
			v.masquerade(mac(2))
			v.guest("eth1", mac(2), "10.0.2.2")
		}, "default/eth1[10.0.2.2] lan/[]", "default/eth1[] lan/[]", true},
		"masquerade in a pod without IPv6": {func(v *vm) {
			v.masquerade(mac(2))
			v.podIPs("default", "10.244.0.9")
			v.guest("eth1", mac(2), "10.0.2.2", "fd10:0:2::2")
		}, "default/eth1[10.244.0.9 fd10:0:2::2] lan/[]", "default/eth1[10.244.0.9] lan/[]", true},
		"the masquerade subnet on a guest-only interface": {func(v *vm) {
			v.masquerade(mac(2))
			v.guest("br0", mac(9), "10.0.2.2")
		}, "default/[] lan/[] /br0[10.0.2.2]", "default/[] lan/[] /br0[]", false},
		"empty MACs match nothing": {func(v *vm) {
			v.sriov(v.network("vf"), "")
			v.guest("wg0", "", "10.9.0.1")
		}, "lan/[] vf/wg0[10.9.0.1]", "lan/[] vf/[] /wg0[10.9.0.1]", true},
		"SR-IOV keeps the MAC from network-status": {func(v *vm) {
			v.sriov(v.network("vf"), "")
			v.vmi.Status.Interfaces = []vmistatus.Interface{{Name: "vf", MAC: mac(2)}}
			v.guest("eth1", mac(2), "10.0.1.5")
		}, "lan/[] vf/[] /eth1[10.0.1.5]", "lan/[] vf/eth1[10.0.1.5]", true},
		"NICs before bridges": {func(v *vm) {
			v.guest("docker0", mac(8), "172.17.0.1")
			v.guest("enp6s0", mac(9), "10.0.0.5")
		}, "lan/[] /docker0[172.17.0.1] /enp6s0[10.0.0.5]", "lan/[] /enp6s0[10.0.0.5] /docker0[172.17.0.1]", false},
		"the guest-only limit prefers addresses": {func(v *vm) {
			for i := range vmistatus.MaxGuestOnly {
				v.guest(fmt.Sprint("veth", i), mac(10+i))
			}
			v.guest("wg0", mac(9), "10.9.0.1")
		}, "lan/[] /veth0[] /veth1[] +8", "lan/[] /wg0[10.9.0.1] /veth0[] +8", false},
		"address limit": {func(v *vm) {
			var ips []string
			for i := range 100 {
				ips = append(ips, fmt.Sprint("10.0.0.", i+1))
			}
			v.guest("eth0", mac(1), ips...)
		}, "lan/eth0[100 addresses]", "lan/eth0[32 addresses]", false},
		"names are sanitized": {func(v *vm) { v.guest("eth\x1b0", mac(1)) }, "lan/eth\x1b0[]", "lan/eth?0[]", false},
		"a Multus default network is first": {func(v *vm) {
			v.network("red")
			v.nic("red", mac(2))
			v.vmi.Spec.Networks[1].Multus.Default = true
		}, "lan/[] red/[]", "red/[] lan/[]", false},
		"a primary missing from the domain keeps its address": {func(v *vm) {
			v.network("default")
			v.podIPs("default", "10.0.0.5")
			v.vmi.Status.Interfaces = []vmistatus.Interface{{Name: "default"}}
		}, "default/[] lan/[]", "default/[10.0.0.5] lan/[]", true},
		"an unreadable pod cache keeps the address": {func(v *vm) {
			v.corruptCache("lan")
			v.vmi.Status.Interfaces = []vmistatus.Interface{{Name: "lan", IP: "10.0.0.5", IPs: []string{"10.0.0.5"}}}
		}, "lan/[]", "lan/[10.0.0.5]", true},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVM(t)
			v.network("lan")
			v.nic("lan", mac(1))
			c.setup(v)

			theirs, ours := v.merge()
			if got := summary(theirs); got != c.theirs {
				t.Errorf("KubeVirt: got %q, want %q", got, c.theirs)
			}
			if got := summary(ours); got != c.ours {
				t.Errorf("Weft: got %q, want %q", got, c.ours)
			}
			if got := snapshot.Conflicts(v.vmi.Spec.Domain.Devices.Interfaces, theirs, ours); (len(got) > 0) != c.alerts {
				t.Errorf("conflicts %q, want any: %t", got, c.alerts)
			}
		})
	}
}

// summary formats the first three entries as name/interfaceName[addresses].
func summary(list []vmistatus.Interface) string {
	var text []byte
	for i, e := range list {
		if i == 3 {
			text = fmt.Appendf(text, " +%d", len(list)-i)
			break
		}
		if len(e.IPs) > 3 {
			e.IPs = []string{fmt.Sprint(len(e.IPs), " addresses")}
		}
		text = fmt.Appendf(text, " %s/%s%v", e.Name, e.InterfaceName, e.IPs)
	}
	return string(text[1:])
}
