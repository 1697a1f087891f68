// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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
					for _, c := range sc.mem.claims {
						assert.Len(t, c.Status.IPs, 2, c.Name)
					}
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

func TestRunningPodGetsNoClaimThatItsNextStartWouldNotUse(t *testing.T) {
	for name, tt := range map[string]struct {
		controller string
		request    ipam.Request
		sticky     bool
	}{
		"network is not sticky":      {statefulSet, sparse, false},
		"pod of a Job":               {"Job", sparse, true},
		"address outside the ranges": {statefulSet, one, true},
		"pod names its own claim":    {statefulSet, withClaim(outside(request(), netip.MustParseAddr("10.1.0.1")), "fixed"), true},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.add(sc.a, sc.newPod("web-0", metav1.OwnerReference{Kind: tt.controller}), tt.request)

			sc.network.Ranges = sparse.Ranges
			sc.network.Sticky = tt.sticky
			sc.restartAgent(sc.a)

			assert.Empty(t, sc.mem.claims)
		})
	}
}

func TestAddressOfARunningPodIsAddedToItsClaimOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare func(scene)
		want    []string
	}{
		"claim chose it":           {func(sc scene) { sc.applyClaim(choosing("net", "10.1.0.1")) }, []string{"10.1.0.1/16"}},
		"claim has another family": {func(sc scene) { sc.newClaim("web-0.net1", "fd00::1/64") }, []string{"10.1.0.1/16", "fd00::1/64"}},
		"leased in two spaces":     {func(sc scene) { sc.rename("red") }, []string{"10.1.0.1/16"}},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.add(sc.a, sc.replica("web-0"), lowest(sparse))
			tt.prepare(sc)
			sc.settle()

			sc.turnStickyOn()

			assert.Equal(t, tt.want, sc.mem.claims["ns/web-0.net1"].Status.IPs)
		})
	}
}

func TestPodThatStopsWhileStickyIsTurnedOnGetsNoClaim(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.replica("web-0"), sparse)
	second := sc.add(sc.a, sc.replica("web-1"), sparse)
	sc.before("create claim", func() { sc.del(second) })

	sc.turnStickyOn()

	assert.Equal(t, []string{"ns/web-0.net1"}, slices.Sorted(maps.Keys(sc.mem.claims)))
}

func TestAddressThatIsLeasedToAnotherPodIsNotClaimed(t *testing.T) {
	sc := newScene(t)
	addr := sc.add(sc.a, sc.replica("web-0"), sparse).addrs[0]
	own := sc.lease(addr)
	sc.notify(own, sc.mem.put(Object("", sparse.Network, addr, Holder{Node: "other", Token: "t"}), true))

	sc.turnStickyOn()

	assert.Empty(t, sc.mem.claims)
}
