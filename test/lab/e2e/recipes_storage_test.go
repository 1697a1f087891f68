// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// storageRecipes requests the network as Longhorn does. The lab has neither Longhorn, Rook nor sriov-cni.
func (r *manualRig) storageRecipes() {
	setSwitchMTU := func(mtu string) {
		for _, node := range r.cp.Nodes() {
			if err := r.cp.Script(r.ctx(), "ip link set data-"+node.Name+" mtu "+mtu); err != nil {
				r.t.Error(err)
			}
		}
	}
	setSwitchMTU("9000")
	defer setSwitchMTU("1500")
	defer r.onEachNode("ip link delete to-pods || true; ip link set eth1 mtu 1500")
	has(r.t, r.paste(manual.Section(r.t, "guides/storage.md", "Create the network"), "default", r.ns), networkWorks)
	r.crossesNodes(`[{"namespace": "`+r.ns+`", "name": "san", "interface": "lhnet1"}]`, "lhnet1", "192.168.80.", "9000")
	near := r.get("near")
	if status := r.status(near); len(status) != 2 || status[1].Name != r.ns+"/san" {
		r.t.Errorf("network-status is %+v; Longhorn looks for %s/san", status, r.ns)
	}

	address := r.address(near, "lhnet1", "192.168.80.")
	r.admitsOnlyListedNamespaces(netns(r.pid(near)), address)
	r.onEachNode("busybox ping -c1 -W5 -s 8972 " + address)
	r.remove("near", "far")

	r.lints(manual.Section(r.t, "guides/storage.md", "Jumbo frames").Blocks[0].Text)
}

// giveNodesAMacvlan does what that recipe does, because these nodes have no network manager. TestPrepareNodes runs
// the recipe itself.
func (r *manualRig) giveNodesAMacvlan(subnet string) {
	for i, node := range r.cp.Nodes() {
		netns(node.PID()).run(r.t, fmt.Sprintf(`ip link add link eth1 name to-pods up type macvlan mode bridge
			ip address add %s1%d/32 dev to-pods; ip route add %[1]s0/24 dev to-pods`, subnet, i))
	}
}

// admitsOnlyListedNamespaces tries both ways from another namespace to a pod on the storage network.
func (r *manualRig) admitsOnlyListedNamespaces(store netns, address string) {
	r.refusesOtherNamespaces("san")
	tenant := *r.rig
	tenant.ns = lab.Namespace(r.t)
	tenant.create("plain", "")
	plain := netns(tenant.pid(tenant.running("plain")))
	r.closedUntil(datagram{plain, store, address}, "the nodes have an address", func() { r.giveNodesAMacvlan("192.168.80.") })
	tenant.remove("plain")
}
