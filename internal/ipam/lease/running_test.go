// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

var roomyDual = request("10.1.0.1-10.1.255.254/16", "fd00::1-fd00::ffff/64")

func (sc scene) turnStickyOn() {
	sc.network.Sticky = true
	sc.network.Ranges = roomyDual.Ranges
	for _, n := range sc.nodes {
		n.agent.SetNetwork(sc.network)
	}
	sc.run(2 * time.Minute)
}

func TestRunningWorkloadKeepsItsAddressesWhenStickyIsTurnedOn(t *testing.T) {
	for kind, start := range workloads {
		for _, verb := range []string{"none", "create claim", "update claim", "update"} {
			for name, f := range map[string]fault{"crash": crashBefore, "no answer": loseAnswer} {
				t.Run(kind+"/"+verb+"/"+name, func(t *testing.T) {
					sc := newScene(t)
					twice := func(r ipam.Request) *sandbox {
						pod, first := start(sc, r)
						second := first
						second.Interface = wan
						return sc.add(sc.a, pod, first, second)
					}
					before := twice(roomyDual)
					bare := sc.add(sc.a, sc.barePod(), roomyDual)

					sc.inject(verb, f, 1)
					sc.turnStickyOn()
					sc.stop(before)
					sc.stop(bare)

					sc.wantLeasesAfter(0, 4)
					sc.wantSameAddresses(before, twice(sticky(roomyDual)))
				})
			}
		}
	}
}

func TestEarlierAddressReturnsWhenStickyIsTurnedOnAgain(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.replica("web-0"), sticky(roomyDual))
	sc.stop(first)
	between := sc.add(sc.a, sc.replica("web-0"), roomyDual)
	sc.turnStickyOn()
	sc.stop(between)
	sc.wantLeasesAfter(0, 2)
	sc.wantSameAddresses(first, sc.add(sc.b, sc.replica("web-0"), sticky(roomyDual)))
}

func TestStickyTurnedOnDuringAMigration(t *testing.T) {
	sc := newScene(t)
	r := guest(roomyDual, lan)
	source := sc.add(sc.a, sc.vmPod("vm/1"), r)
	target := sc.add(sc.b, sc.vmPod("vm/1"), r)
	sc.turnStickyOn()
	sc.stop(source)
	sc.stop(target)
	sc.wantSameAddresses(source, sc.add(sc.a, sc.vmPod("vm/2"), sticky(r)))
}

func TestLeaseThatWasClaimedLaterIsRepaired(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.replica("web-0"), roomyDual)
	sc.turnStickyOn()
	reserved := withHolders(sc.lease(s.addrs[0]), nil)
	sc.deleteLeases()
	sc.mem.put(reserved, true) // the operator is faster for one of them
	sc.wantLeasesAfter(5*time.Minute, 2)
	for _, l := range sc.mem.leases {
		if l.Spec.Claim == nil || len(l.Spec.Holders) != 1 || len(sc.conflicts) > 0 {
			t.Errorf("got %+v and the conflicts %v, want a claim, a holder and none", l.Spec, sc.conflicts)
		}
	}
}
