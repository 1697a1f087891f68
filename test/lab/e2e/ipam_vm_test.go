// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const claimedMAC = "02:00:00:00:60:01"

// virtualMachine takes one IPAMClaim through a failed migration, a migration and a restart. A pod's own
// network stack stands in for the guest.
func (r *ipamRig) virtualMachine() {
	r.onNodes("ip link add br1 up type bridge && ip link set data master br1")
	defer r.onNodes("ip link delete br1")
	r.follow("Virtual machines")
	r.create("peer", "vms", r.on(1))
	r.launch("source", "run-1", 0)
	peer, source := r.running("peer"), r.running("source")
	ips, prefixes := r.ips(source), r.links(source)["net1"].global()
	serves := func(guest *corev1.Pod) {
		r.t.Helper()
		r.ping(guest, r.ips(peer)) // bridges learn the guest's place, as from QEMU's announcement
		for _, ip := range ips {
			if err := r.sendTCP(peer, guest, ip, 10); err != nil {
				r.t.Errorf("%s on pod %s: %v", ip, guest.Name, err)
			}
		}
	}
	startTarget := func(name string) *corev1.Pod {
		r.t.Helper()
		r.launch(name, "run-1", 1)
		target := r.running(name)
		r.wantIPs(target, ips)
		r.awaitHolders(ips, "source "+name)
		r.removeGuest(target)
		r.step("ping before the guest transmits again: %v", r.inPod(r.t.Context(), peer, "ping", "-c1", "-W1", ips[0]).Run())
		serves(source)
		return target
	}
	serves(source)

	r.remove(startTarget("target-1").Name)
	r.awaitHolders(ips, "source")
	serves(source)
	r.step("the VM keeps its addresses after a failed migration")

	target := startTarget("target-2")
	r.removeGuest(source)
	r.addGuest(target, prefixes)
	r.remove("source")
	r.awaitHolders(ips, "target-2")
	serves(target)
	r.step("the VM keeps its addresses after a migration")

	r.launch("restarted", "run-2", 0)
	r.step("%s", r.event("restarted", "in use", "target-2").Message) // it belongs to another VMI
	r.remove("target-2")
	restarted := r.running("restarted")
	r.wantIPs(restarted, ips)
	serves(restarted)
	r.step("the VM keeps its addresses after a restart")

	r.remove("restarted", "peer")
	r.awaitHolders(ips, noHolder)
	r.kubectl("delete", "ipamclaim", "vm1.vms")
}

// launch creates a launcher pod of the VMI with the given UID.
func (r *ipamRig) launch(name string, vmi types.UID, node int) {
	r.t.Helper()
	r.create(name, `[{"name":"vms","mac":"`+claimedMAC+`","ipam-claim-reference":"vm1.vms"}]`, r.on(node), func(p *corev1.Pod) {
		p.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachineInstance", Name: "vm1", UID: vmi, Controller: new(true)}}
	})
}

// removeGuest takes the VM's MAC and IP addresses off a pod's link, as KubeVirt's bridge binding does.
func (r *ipamRig) removeGuest(pod *corev1.Pod) {
	r.t.Helper()
	r.inNetwork(pod, "ip", "address", "flush", "dev", "net1")
	r.inNetwork(pod, "ip", "link", "set", "net1", "address", "02:00:00:00:60:02")
}

func (r *ipamRig) addGuest(pod *corev1.Pod, prefixes []string) {
	r.t.Helper()
	r.inNetwork(pod, "ip", "link", "set", "net1", "address", claimedMAC)
	for _, prefix := range prefixes {
		r.inNetwork(pod, "ip", "address", "add", prefix, "dev", "net1")
	}
}

func (r *ipamRig) onNodes(script string) {
	r.t.Helper()
	for _, n := range r.cp.Nodes() {
		if _, err := n.Exec(r.ctx(), "sh", "-c", script); err != nil {
			r.t.Fatal(err)
		}
	}
}
