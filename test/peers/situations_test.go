// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// In each situation, x/db runs here, and its policy allows only the peer x/web on port 80, in both directions.
// A second pod, the twin, has the peer's address. It is a stranger of the namespace y, unless it is allowed.
type situation struct {
	network    networkKind
	peer, twin spec
	probe      role // which of the two talks to db
	packets    outcome
	says       verdict // of weft explain traffic
}

// A new rule for peers must keep every row. Where the verdict has no condition, it must agree with the
// packets, unless the row says why the command cannot know.
var situations = []situation{
	// A stranger gets the address of a peer that has stopped.
	{network: macvlan, peer: there.is(idle), twin: there, probe: twin, packets: drop, says: denied},
	{network: macvlan, peer: there.is(lost), twin: there, probe: twin, packets: drop, says: denied},
	{network: macvlan, peer: there.is(unplannable), twin: there, probe: twin, packets: drop, says: denied},
	{network: macvlan, peer: here.is(lost), twin: there, probe: twin, packets: drop, says: denied},
	{network: localBridge, peer: here.is(lost), twin: here, probe: twin, packets: drop, says: denied},
	{network: macvlan, peer: there.is(completed), twin: there, probe: twin, packets: drop, says: denied},
	{network: macvlan, peer: here.is(deleted), twin: here, probe: twin, packets: drop, says: denied},
	{network: localBridge, peer: here.is(stopped), twin: here, probe: twin, packets: drop, says: deniedAlthough},
	{network: macvlan, peer: here.is(restored), twin: here, probe: twin, packets: drop, says: deniedAlthough},

	// A peer gets the address of a stranger that has stopped.
	{network: macvlan, peer: there, twin: here.is(lost), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(completed), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(exited), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(deleted), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(leaked), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(restored), probe: peer, packets: pass, says: allowedUnless},
	{network: macvlan, peer: there, twin: here.is(cut), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(unplugged), probe: peer, packets: pass, says: allowed},

	// A peer alone.
	{network: localBridge, peer: here, twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: bridge, peer: there, twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there.on(listedCopy), twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there.is(initializing), twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there.is(recreated), twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there.is(terminating), twin: nobody, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: here.is(byMultus), twin: nobody, probe: peer, packets: pass, says: allowed},

	// A VM's two pods during and after a migration, and two allowed pods that share an address.
	{network: static, peer: there, twin: here.is(target).allowed(), probe: peer, packets: pass, says: allowed},
	{network: static, peer: here, twin: there.is(target).allowed(), probe: peer, packets: pass, says: allowed},
	{network: static, peer: here.is(exited), twin: there.allowed(), probe: twin, packets: pass, says: allowed},
	{network: static, peer: here, twin: here.allowed(), probe: peer, packets: pass, says: allowed},
	{network: static, peer: there, twin: here.allowed(), probe: peer, packets: pass, says: allowed},

	// A stranger on this node has a remote peer's address.
	{network: localBridge, peer: there, twin: here, probe: twin, packets: drop, says: deniedAlthough},
	{network: macvlan, peer: there, twin: here, probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.on(plainCopy), probe: twin, packets: drop, says: deniedAlthough},
	{network: macvlan, peer: there, twin: here.on(listedCopy), probe: twin, packets: drop, says: deniedAlthough},
	{network: ptp, peer: there, twin: here.on(plainCopy), probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.on(byHostLink), probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.on(byAltName), probe: twin, packets: drop, says: deniedAlthough},
	{network: macvlan, peer: there, twin: here.on(byDefault), probe: twin, packets: drop, says: deniedUnless},
	{network: localBridge, peer: there, twin: here.on(stacked), probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.on(deletedCopy), probe: twin, packets: drop, says: deniedUnless},
	{network: localBridge, peer: there, twin: here.on(editedCopy), probe: twin, packets: drop, says: deniedUnless},
	{network: static, peer: there, twin: here.on(tenants), probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.is(initializing), probe: twin, packets: drop, says: deniedUnless},
	{network: localBridge, peer: there, twin: here.is(recreated), probe: twin, packets: drop, says: deniedUnless},
	{network: localBridge, peer: there, twin: here.is(terminating), probe: twin, packets: drop, says: deniedAlthough},
	{network: localBridge, peer: there, twin: here.is(forced), probe: twin, packets: drop, says: noSuchPod},
	{network: localBridge, peer: there, twin: here.is(stripped), probe: twin, packets: drop, says: deniedUnless},
	{network: localBridge, peer: there, twin: here.is(byMultus).on(plainCopy), probe: twin, packets: drop, says: deniedAlthough},

	// A stranger has or names the address where it cannot reach db.
	{network: localBridge, peer: here, twin: there, probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.on(apart), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.on(listedApart), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.on(decoy), probe: peer, packets: pass, says: allowed},
	{network: macvlan, peer: there, twin: here.is(forged), probe: peer, packets: pass, says: denied}, // only the journal shows that the status is false

	// Undecidable: both have the address on one wire, so both pass or neither does.
	{network: macvlan, peer: there, twin: here, probe: peer, packets: drop, says: denied},
	{network: static, peer: there, twin: here.on(tenants), probe: peer, packets: drop, says: denied},
	{network: macvlan, peer: there, twin: here.on(deletedCopy), probe: peer, packets: drop, says: allowedUnless},
	{network: static, peer: there, twin: there, probe: twin, packets: pass, says: deniedUnless},
	{network: macvlan, peer: here, twin: there, probe: twin, packets: pass, says: allowedAsPeer},

	// Undecidable: pods and NADs look as in a row above, or the peer has no object.
	{network: localBridge, peer: there, twin: here.is(host), probe: twin, packets: pass, says: noSuchPod},
	{network: macvlan, peer: there.is(restored), twin: there, probe: twin, packets: pass, says: deniedUnless},
	{network: macvlan, peer: there.is(forced), twin: nobody, probe: peer, packets: drop, says: noSuchPod},

	// These last until the kubelet has stopped the pod.
	{network: static, peer: there, twin: here.is(forced).allowed(), probe: peer, packets: drop, says: allowed}, // only the journal has the deleted pod
	{network: macvlan, peer: there.is(stopped), twin: there, probe: twin, packets: pass, says: deniedUnless},
}

// vlanSituations need a kernel with VLANs, and run in the lab VM. db is on VLAN 10.
var vlanSituations = []situation{
	// Two VLANs reuse a subnet.
	{network: taggedBridge, peer: there, twin: here.on(otherVLAN), probe: peer, packets: pass, says: allowed},
	{network: vlanMaster, peer: there, twin: here.on(otherVLAN), probe: peer, packets: pass, says: allowed},
	{network: vlanPlugin, peer: there, twin: here.on(otherVLAN), probe: peer, packets: pass, says: allowed},

	// A stranger is on the same VLAN.
	{network: taggedBridge, peer: there, twin: here.on(plainCopy), probe: twin, packets: drop, says: deniedAlthough},
	{network: taggedBridge, peer: there, twin: here.on(stacked), probe: twin, packets: drop, says: deniedAlthough},
	{network: vlanMaster, peer: there, twin: here.on(plainCopy), probe: twin, packets: drop, says: deniedAlthough},
}

func TestSituations(t *testing.T) {
	all := situations
	if kerneltest.InMachine() {
		all = vlanSituations
	}
	c := newCluster(t)
	for i, s := range all {
		t.Run(strings.Join([]string{string(s.network), s.peer.String(), s.twin.String(), string(s.probe)}, ","), func(t *testing.T) {
			t.Parallel()
			r := &row{t: t, cluster: c, situation: s, number: 20 + i}
			db, other := r.build()
			r.checkPackets(db, other)
			r.checkVerdict(other, db)
			r.checkVerdict(db, other)
		})
	}
}
