// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

// On a node with systemd, udev and networkd, the SR-IOV and DRA guides work, and VFs keep what udev gives them.
// Only the device plugin and sriov-cni are stand-ins.
func TestSystemdNode(t *testing.T) {
	needs(t, vmNode)
	r := newSystemdRig(t)

	r.prepareNIC(lab.PF)
	r.followDevicePluginGuide()
	r.followDRAGuide()
	r.rebootUnderPods()
	r.resizeWithSlowUdev()
	r.keepUplinkVF()
	r.turnOffPredictableNames()
}

func (r *systemdRig) prepareNIC(pf string) {
	for _, block := range manual.Section(r.t, "guides/sriov.md", "Prepare the NIC").Replace("ens1f0", pf).Blocks {
		r.vm.on("set -e\n" + block.Text)
	}
}

// followDevicePluginGuide also learns what udev gives VFs while Weft's driver leaves them alone.
func (r *systemdRig) followDevicePluginGuide() {
	create, _, _ := strings.Cut(manual.Code(r.t, "guides/sriov.md", "sriov_numvfs"), "\n") // the VM has one PF
	r.vm.on(create + " && udevadm settle")
	r.fromUdev = r.vfLinks(listHostLinks)
	require.Len(r.t, r.fromUdev, 4)
	require.Equal(r.t, "enp0s4v0", r.fromUdev[firstVF].Name)

	r.offer(pluginResource{"sriov_a"}, firstVF)
	r.pipe(manual.Code(r.t, "guides/sriov.md", "name: sriov-pod"), "kubectl apply -f -")
	r.running("sriov-pod")
	r.prints("kubectl exec sriov-pod -- ip address show net1", "inet 10.56.0.…")
	r.wantVLAN("100", 1)

	r.releaseVFs(4)
	r.vm.on("kill $(cat /tmp/sriov_a.pid) && echo 0 >/sys/class/net/" + lab.PF + "/device/sriov_numvfs")
}

// followDRAGuide creates its pod before the VFs, so that it gets the first that is offered. The pod "mixed" has a
// NAD, and VFs with a leased address, with their name from the host and with vfio-pci.
func (r *systemdRig) followDRAGuide() {
	for _, block := range manual.Section(r.t, "guides/dra.md", "Class, template and pod").Replace("my-dpdk-app:latest", image.BusyboxName).Blocks {
		if block.Language == "yaml" {
			r.pipe(block.Text, "kubectl apply -f -")
		}
	}
	r.pipe(manual.Code(r.t, "guides/dra.md", "kind: CiliumNetworkDriverNodeConfig"), "kubectl apply -f -")
	r.patchNodeConfig("/spec/pools/0/allowVFIO", "true")

	leased := manual.Section(r.t, "guides/dra.md", "Leased addresses")
	r.pipe(leased.Blocks[0].Text, "kubectl apply -f -")
	r.pipe(template("leased", sriovClass, claimParameters(r.t, leased))+
		template("unnamed", sriovClass, "{vlan: 1001}")+
		template("vfio", sriovClass, "{driver: vfio-pci}"), "kubectl apply -f -")
	r.nad("lan", `{"cniVersion":"1.0.0","type":"macvlan","master":"`+lab.PF+`","ipam":{"type":"weft-ipam","range":"192.0.2.10-192.0.2.99/24"}}`)
	r.create("mixed", "lan@lan0", claiming("leased", "unnamed", "vfio"), withGracePeriod)

	r.running("dpdk-app", "mixed")
	r.condition("Ready", "True")
	r.run(manual.Code(r.t, "guides/dra.md", "weft get claims"))
	r.packetsFlow()
	r.namesAndMACsAgree(3)
	r.healthy()
}

// packetsFlow uses the NAD's link, the VF with a leased address, and the two VFs on the guide's VLAN.
func (r *systemdRig) packetsFlow() {
	const answered = "… 1 packets received …"
	r.prints("kubectl exec mixed -- ping -c1 -W5 -I lan0 "+lab.DataAddress, answered)
	r.prints("kubectl exec mixed -- ping -c1 -W5 -I net1 "+storageGateway, answered)

	r.exec("mixed", "sh", "-c", "cd /sys/class/net; ip address add fe80::2/64 dev $(ls -d e* | grep -vx eth0)")
	r.prints("kubectl exec dpdk-app -- ping -c1 -W5 fe80::2%sriov0", answered)
	r.wantVLAN("1001", 2)
}

func (r *systemdRig) rebootUnderPods() {
	const claimAddress = "kubectl exec mixed -- ip address show net1 | grep -w inet"
	before := r.run(claimAddress)

	require.NoError(r.t, r.node.SystemctlReboot(r.t.Context()))
	r.step("the node has booted again")
	for _, pod := range []string{"dpdk-app", "mixed"} {
		r.wait("pod "+pod+" to restart", func() error {
			if c := r.get(pod).Status.ContainerStatuses[0]; c.RestartCount == 0 || !c.Ready {
				return fmt.Errorf("last event: %s", r.lastEvent(pod))
			}
			return nil
		})
	}

	r.packetsFlow()
	r.namesAndMACsAgree(3)
	assert.Equal(r.t, before, r.run(claimAddress))
	assert.Empty(r.t, r.kubectl("get", "events", "--field-selector=reason=NotSetUp", "--output=jsonpath={.items[*].message}"))
	r.condition("Ready", "True")

	r.releaseVFs(4)
	r.wait("the released VFs to be offered", func() error { return r.slicesName(r.fromUdev) })
}

func (r *systemdRig) resizeWithSlowUdev() {
	r.claimBeforeUdev(2)
	r.namesAndMACsAgree(1)

	// udev then handles the VF's return under its name in the pod, which sysfs no longer has.
	r.vm.on("udevadm control --stop-exec-queue")
	r.releaseVFs(2)
}

// claimBeforeUdev changes vfCount while udev is paused, and starts a pod with one of the new VFs.
func (r *systemdRig) claimBeforeUdev(count int) {
	const udevDelay = 20 * time.Second // twice what the agent allows a node that may have no udev

	r.vm.on("udevadm control --stop-exec-queue")
	r.resize(count)
	r.create("early", "", claiming("sriov-claim"), withGracePeriod)
	time.Sleep(udevDelay)
	r.vm.on("udevadm control --start-exec-queue")
	r.running("early")
}

// keepUplinkVF checks that both network managers keep only the VF that the guide's exception names. The rule for
// another PF must not take it either.
func (r *systemdRig) keepUplinkVF() {
	const exception = `DEVPATH!="*/0000:03:10.0/*",`
	require.Contains(r.t, manual.Prose(r.t, "guides/sriov.md", "Prepare the NIC"), exception)
	r.vm.on("sed -i 's|^|" + strings.Replace(exception, "0000:03:10.0", firstVF, 1) + "|' /etc/udev/rules.d/70-vfs.rules")
	r.prepareNIC("ens1f1")

	r.resize(3)
	r.condition("Ready", "False", "VF "+firstVF+" is used by the host", "192.0.2.", "docs/guides/sriov.md#prepare-the-nic")
	r.offers(1, "0000-00-14-2", "0000-00-14-4")

	r.vm.on("systemctl start NetworkManager")
	r.create("brief", "", claiming("sriov-claim"), withGracePeriod)
	r.running("brief")
	r.deletePods()
	r.vm.on("udevadm settle")
	r.wait("NetworkManager to manage only the uplink", func() error {
		devices := r.vm.on("nmcli --terse --fields DEVICE,STATE device")
		if !containsAll(devices, []string{"enp0s4v0:connected", "enp0s4v1:unmanaged", "enp0s4v2:unmanaged"}) {
			return fmt.Errorf("it has %q", devices)
		}
		return nil
	})
	r.vm.on("systemctl stop NetworkManager && networkctl down enp0s4v0 && ip address flush enp0s4v0")
	r.step("only the uplink is managed")
}

// turnOffPredictableNames gives udev the kernel argument net.ifnames=0, without the time for another boot. udev
// then changes only the MAC addresses.
func (r *systemdRig) turnOffPredictableNames() {
	const pf = "eth9"
	r.vm.on(`set -e
		systemctl set-environment SYSTEMD_PROC_CMDLINE=net.ifnames=0
		systemctl restart systemd-udevd
		ip link set ` + lab.PF + ` name ` + pf)
	r.prepareNIC(pf)
	r.patchNodeConfig("/spec/deviceManagerConfigs/sriov/ifaces/0/ifName", pf)
	r.patchNodeConfig("/spec/pools/0/filter/pfNames", "["+pf+"]")
	r.fromUdev[firstVF] = vfLink{Name: "eth0", MAC: r.fromUdev[firstVF].MAC}

	r.claimBeforeUdev(1)
	r.namesAndMACsAgree(1)
	r.releaseVFs(1)
}
