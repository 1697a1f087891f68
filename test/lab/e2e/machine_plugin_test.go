// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The manual's recipes for the SR-IOV device plugin carry traffic. That plugin, sriov-cni and
// bond-cni are stand-ins unless SRIOV_PROGRAMS is set; the VFs, the bond, host-device and testpmd are real.
func TestDevicePluginGuide(t *testing.T) {
	needs(t, vmNode)
	base := newRig(t)
	r := &pluginRig{manualRig: &manualRig{rig: base, sh: lab.NewShell(t, base.ns)}}
	programs := r.sriovPrograms()
	r.pullBusybox()
	r.sriovVM = readSRIOVVM(t, r.ns)
	r.pullTestpmd()
	r.with("ipam")
	r.nad("peer", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"static","addresses":[{"address":"10.58.0.1/24"}]}}`)
	r.create("peer", "peer")                                                                    // the first node's data link is on the network of the VM's NIC
	r.vm = r.withMachine(r.cp.StartMachine(t.Context(), exampleNode, "xfrm_user", "nfnetlink")) // bond-cni opens all kinds of netlink socket
	own := r.node
	defer func() { r.node = own }()
	r.node = r.vm.machine
	r.installSRIOV(programs)
	// A pod that starts before Weft's conflist exists gets only the primary network.
	r.wait("Weft's conflist on the VM", func() error { return r.published("weft-cni", true) })
	r.testpmdOnNIC()
	offered := r.offerVFs()
	r.bondedVFs(offered)
	r.checksAnUntaggedNetwork()
	r.deletesVFPodsAtOnce(offered)
	r.collectsAnOrphanedVF()
	r.passesAVFToALauncher(offered[0])
}

// driverctl imitates that program's set-override, because the VM has neither bash nor udev.
const driverctl = `set -e
driverctl() {
	test $1 = set-override
	cd /sys/bus/pci
	echo $2 > devices/$2/driver/unbind
	echo $3 > devices/$2/driver_override
	echo $2 > drivers_probe
	test -L drivers/$3/$2
}
`

// pluginRig follows the guide with a VM as its node.
type pluginRig struct {
	*manualRig
	vm      *machineRig
	sriovVM sriovVM
}

// pluginResource is an entry of the device plugin's resourceList.
type pluginResource struct{ ResourceName string }

// offerVFs creates the guide's VFs and returns them by resource. The VM has one PF, so each resource gets
// half of its VFs.
func (r *pluginRig) offerVFs() [][]string {
	create, _, _ := strings.Cut(manual.Code(r.t, "guides/sriov.md", "sriov_numvfs"), "\n")
	r.vm.on(create)
	// The VM has no udev. sriov-cni restores a VF's name inside the pod, and so could not return one named eth0.
	r.vm.on(fmt.Sprintf("for vf in /sys/class/net/%s/device/virtfn*; do /usr/bin/ip link set $(ls $vf/net) name %[1]sv${vf##*virtfn} || exit; done", lab.PF))
	vfs := strings.Fields(r.vm.on("for vf in /sys/class/net/" + lab.PF + "/device/virtfn*; do basename $(readlink $vf); done"))
	manifest := manual.Code(r.t, "guides/sriov.md", "kind: ConfigMap")
	r.pipe(manifest, "kubectl apply --dry-run=server -f -")
	var object corev1.ConfigMap
	if err := yaml.UnmarshalStrict([]byte(manifest), &object); err != nil {
		r.t.Fatal(err)
	}
	var config struct{ ResourceList []pluginResource }
	if err := json.Unmarshal([]byte(object.Data["config.json"]), &config); err != nil || len(config.ResourceList) != 2 {
		r.t.Fatalf("the guide has the resources %v, want two: %v", config.ResourceList, err)
	}
	halves := slices.Collect(slices.Chunk(vfs, len(vfs)/2))
	for i, resource := range config.ResourceList {
		r.offer(resource, halves[i]...)
	}
	return halves
}

// bondedVFs starts the pod with one VF and the pod with a bond. A connection between them outlasts the
// bond's active VF.
func (r *pluginRig) bondedVFs(offered [][]string) {
	r.pipe(manual.Code(r.t, "guides/sriov.md", "name: sriov-pod"), "kubectl apply -f -")
	r.running("sriov-pod")
	r.pipe(manual.Code(r.t, "guides/sriov.md", "name: bonded"), "kubectl apply -f -")
	r.running("bonded")
	address := r.reportedAddress("bonded", "bond0")
	devices := r.reportedDevices("bonded")
	if !slices.Contains(offered[0], devices["net1"]) || !slices.Contains(offered[1], devices["net2"]) {
		r.t.Errorf("the bond has the VFs %v, want one from each of %v", devices, offered)
	}
	r.healthy("sriov-pod", "bonded")
	if out := r.run("weft explain pod bonded"); strings.Contains(out, "check network "+r.ns+"/bond") {
		r.t.Errorf("want no check network for the bond, got:\n%s", out)
	}

	active := manual.Code(r.t, "guides/sriov.md", "/proc/net/bonding")
	r.prints(active, "Currently Active Slave: net…")
	first, backup := "net1", "net2"
	if strings.Contains(r.run(active), backup) { // it had a carrier earlier
		first, backup = backup, first
	}
	stillOpen := r.openEcho("sriov-pod", "bonded", address)
	r.vm.on(`for ns in /run/netns/*; do
		if nsenter -n$ns /usr/bin/ip link show bond0; then nsenter -n$ns /usr/bin/ip link set ` + first + ` down; fi
	done`)
	r.prints(active, "Currently Active Slave: "+backup)
	r.keepsDeviceInfo("bonded", offered)
	stillOpen()

	r.deletePods()
	r.wait("the VFs to return to the node", func() error {
		_, err := r.node.Exec(r.ctx(), "sh", "-ec", "for vf in /sys/class/net/"+lab.PF+"/device/virtfn*; do ls -d $vf/net/*; done")
		return err
	})
}

// testpmdOnNIC binds the VM's whole NIC, pings testpmd from the other node, and gives the NIC back.
func (r *pluginRig) testpmdOnNIC() {
	nic := strings.TrimSpace(r.vm.on("basename $(readlink /sys/class/net/" + lab.PF + "/device)"))
	r.vm.on(driverctl + strings.Replace(manual.Code(r.t, "guides/dpdk.md", "driverctl"), "0000:00:06.0", nic, 1))
	r.restartKubelet(r.node)
	// A starting kubelet deletes the sockets of device plugins. It reports the hugepages after that.
	r.prints("kubectl describe node "+exampleNode+" | grep hugepages", "hugepages-2Mi: 128Mi")
	var resource pluginResource
	if err := json.Unmarshal([]byte(manual.Code(r.t, "guides/dpdk.md", `"drivers"`)), &resource); err != nil {
		r.t.Fatal(err)
	}
	r.offer(resource, nic)
	r.pipe(manual.Code(r.t, "guides/dpdk.md", "name: testpmd"), "kubectl apply -f -")
	r.running("peer", "testpmd")
	r.prints("kubectl exec peer -- ping -c1 -W5 "+r.reportedAddress("testpmd", "net1"), "… 1 packets received …")
	r.prints(manual.Code(r.t, "guides/dpdk.md", "grep PCIDEVICE_"), "PCIDEVICE_INTEL_COM_DPDK="+nic)
	has(r.t, r.run(manual.Code(r.t, "guides/dpdk.md", "jsonpath")), "device-info", nic)
	r.healthy("testpmd")
	r.deletePods()
	r.vm.on(driverctl + fmt.Sprintf("driverctl set-override %s igb; /usr/bin/ip link set $(ls /sys/bus/pci/devices/%[1]s/net) name %s up", nic, lab.PF))
}

// deletePods also waits for the pods' leases to be released.
func (r *pluginRig) deletePods() {
	r.t.Helper()
	r.kubectl("delete", "pods", "--all", "--now", "--timeout="+r.timeout.String())
	r.waitForNoLeases()
}

// reportedAddress waits until network-status has one address for an interface.
func (r *rig) reportedAddress(pod, link string) (address string) {
	r.t.Helper()
	r.wait("network-status of "+pod, func() error {
		all := r.status(r.get(pod))
		i := slices.IndexFunc(all, func(s netStatus) bool { return s.Interface == link })
		if i < 0 || len(all[i].IPs) != 1 {
			return fmt.Errorf("got %+v, want one address on %s", all, link)
		}
		address = all[i].IPs[0]
		return nil
	})
	return address
}

// healthy checks that Weft finds no fault with the pods, and has sent them no warning.
func (r *pluginRig) healthy(pods ...string) {
	r.t.Helper()
	for _, pod := range pods {
		r.run("weft explain pod " + pod)
	}
	if warnings := r.kubectl("get", "events", "--field-selector=type=Warning,source=weft", "--no-headers"); warnings != "" {
		r.t.Errorf("want no warning, got:\n%s", warnings)
	}
}
