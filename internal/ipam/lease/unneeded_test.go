// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
)

var pair = request("10.0.0.1-10.0.0.2/24")

// idleClaims fills pair with the claims of two stopped pods.
func (sc scene) idleClaims() {
	for _, name := range []string{"web-0", "web-1"} {
		sc.stop(sc.add(sc.a, sc.replica(name), sticky(pair)))
	}
	clear(sc.delivered)
}

func (sc scene) markUnneeded() {
	for _, l := range sc.mem.leases {
		sc.mem.put(WithUnneeded(l, true), false)
	}
}

func (sc scene) wanted() (leases []*Lease) {
	all, _ := sc.mem.List(sc.t.Context(), "")
	return slices.DeleteFunc(all, func(l *Lease) bool { return !Wanted(l) })
}

// freeWanted plays the operator.
func (sc scene) freeWanted() {
	for _, l := range sc.wanted() {
		delete(sc.mem.leases, l.Name)
	}
}

func TestPodAsksForOneUnneededAddress(t *testing.T) {
	for name, tt := range map[string]struct {
		request ipam.Request
		blocked error
	}{
		"full range": {pair, ErrFull},
		"requested":  {asking(pair, onlyAddr.Next()), ErrInUse},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.idleClaims()
			pod := sc.barePod()
			sc.wantAddError(tt.blocked, sc.b, pod, tt.request)

			sc.markUnneeded()
			sc.wantReason("does not need it")
			sc.run(minFullTime)
			for range 3 { // the operator is down
				sc.wantAddError(tt.blocked, sc.b, pod, tt.request)
			}
			wanted := sc.wanted()
			if len(wanted) != 1 {
				t.Fatalf("%d leases are wanted, want 1", len(wanted))
			}

			sc.freeWanted()
			sc.wantAddress(wanted[0].Spec.Address, sc.add(sc.b, pod, tt.request))
			if n := len(sc.wanted()); n > 0 {
				t.Errorf("%d more leases are wanted, want none", n)
			}
		})
	}
}

func TestUnneededAddressIsHandedOverWithinOneAttempt(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.after(2*time.Second, sc.freeWanted)
	first := sc.startAdd(sc.b, sc.barePod(), pair)
	second := sc.startAdd(sc.a, sc.barePod(), pair)
	if sc.wait(first).err != nil || sc.wait(second).err != nil {
		t.Errorf("got %v and %v, want an address for each pod", first.err, second.err)
	}
}

func TestUnneededAddressIsNotWantedWithoutNeed(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.wantAddress("10.0.0.3", sc.add(sc.b, sc.barePod(), request("10.0.0.1-10.0.0.3/24")))
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), request("10.0.0.3-10.0.0.3/24"))
	sc.add(sc.b, sc.replica("web-0"), sticky(pair))
	if n := len(sc.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}

func TestPodKeepsAnAddressOfItsOwnChoice(t *testing.T) {
	sc := newScene(t)
	r := sticky(lowest(pair))

	s := sc.add(sc.a, sc.replica("web-0"), r)
	sc.wantAddress("10.0.0.1", s)
	sc.stop(s)

	s = sc.add(sc.a, sc.replica("web-0"), asking(r, onlyAddr.Next()))
	sc.wantAddress("10.0.0.2", s)
	sc.stop(s)

	sc.wantAddress("10.0.0.2", sc.add(sc.a, sc.replica("web-0"), r))
}

func TestEarlierAddressThatAnotherPodHasIsNotAwaited(t *testing.T) {
	sc := newScene(t)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
	sc.stop(sc.add(sc.a, sc.replica("web-0"), sticky(request("10.0.0.2-10.0.0.2/24"))))
	delete(sc.mem.leases, Name("", onlyAddr))
	clear(sc.delivered)
	sc.add(sc.b, sc.barePod(), one)
	sc.wantAddress("10.0.0.2", sc.add(sc.a, sc.replica("web-0"), sticky(pair)))
}

func TestPodThatMovesToAnotherZoneRemembersItsAddress(t *testing.T) {
	sc := newScene(t)
	zoneA := sticky(one)
	zoneB := sticky(request("10.0.1.1-10.0.1.1/24"))
	network := sc.network
	network.Ranges = slices.Concat(zoneA.Ranges, zoneB.Ranges)
	sc.b.agent.SetNetwork(network)
	sc.stop(sc.add(sc.a, sc.replica("web-0"), zoneA))

	s := sc.add(sc.b, sc.replica("web-0"), zoneB)
	sc.wantAddress("10.0.1.1", s)
	sc.stop(s)

	if got := Earlier(sc.lease(netip.MustParseAddr("10.0.1.1"))); !slices.Equal(got, []netip.Addr{onlyAddr}) || len(sc.replaced) != 1 {
		t.Errorf("the new address stands in for %s, with the events %q; want 10.0.0.1, and one event", got, sc.replaced)
	}
	sc.wantAddress("10.0.0.1", sc.add(sc.a, sc.replica("web-0"), zoneA)) // the operator has not freed it yet
}

func TestUnneededAddressOfAnotherSpaceIsNotWanted(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.mem.put(Object("red", "ns/other", onlyAddr, Holder{Node: "other"}), true)
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), onNetwork(one, "other", "red"))
	if n := len(sc.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}

func TestPodWhoseClaimsAreUnknownAsksForNoOtherAddress(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.script = func(verb string) fault {
		if verb == "list claims" {
			return loseRequest
		}
		return noFault
	}

	sc.wantAddError(errNoAnswer, sc.b, sc.replica("web-1"), pair)

	if n := len(sc.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}

func TestAgentCannotAskForAnAddressThatItsClaimNeeds(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()

	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), asking(pair, onlyAddr))
	l := sc.lease(onlyAddr)
	assert.Empty(t, l.Annotations)

	l.Annotations = map[string]string{wantedBy: "pod/net1"}
	assert.False(t, Wanted(l))
}

func TestUnneededAddressThatItsPodHasAgainIsNotWanted(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.replica("web-0"), sticky(one))
	sc.markUnneeded()

	sc.wantAddError(ErrFull, sc.b, sc.barePod(), one)

	assert.Empty(t, sc.wanted())
}

func TestWaitingPodAsksAgainIfAnEditExcludesItsWantedAddress(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	pod := sc.barePod()
	sc.wantAddError(ErrFull, sc.b, pod, one)

	sc.after(time.Second, sc.freeWanted)
	s := sc.add(sc.b, pod, request("10.0.0.2-10.0.0.2/24"))

	sc.wantAddress("10.0.0.2", s)
}

func TestRestoredClaimGetsItsChosenAddressFromOneThatDoesNotNeedIt(t *testing.T) {
	sc := newScene(t)
	sc.mem.put(WithUnneeded(keptBy("other"), true), true)
	c := choosing("net", "10.0.0.1")
	c.Status.IPs = []string{"10.0.0.1/24"}
	sc.applyClaim(c)

	sc.after(time.Second, sc.freeWanted)
	s := sc.add(sc.a, sc.replica("web-0"), sticky(pair))

	sc.wantAddress("10.0.0.1", s)
	assert.Zero(t, sc.count("list unneeded"), "lists, which may be stale")
}

func TestPodAsksForNoSecondAddressIfTheFirstRequestHasNoAnswer(t *testing.T) {
	sc := newScene(t)
	sc.idleClaims()
	sc.markUnneeded()
	sc.inject("update", loseAnswer, 1)

	sc.wantAddError(ErrFull, sc.b, sc.barePod(), pair)

	assert.Len(t, sc.wanted(), 1)
}

func TestUnneededAddressOfADeletedClaimAwaitsNoDelay(t *testing.T) {
	sc := newScene(t)

	sc.mem.put(WithUnneeded(keptBy("deleted"), true), true)

	sc.wantReason("no pod or IPAMClaim uses it")
}

// Only a picked address must be free in the other spaces of its segment.
func TestRequestedAddressIsHandedOverAlthoughAnotherSpaceHasIt(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.SetNetwork(Network{Name: pair.Network, Type: ipam.Type, Segment: "br1", Ranges: pair.Ranges})
	sc.a.agent.SetNetwork(Network{Name: "ns/other", Type: ipam.Type, Space: "red", Segment: "br1", Ranges: pair.Ranges})
	sc.mem.put(Object("red", "ns/other", onlyAddr, Holder{Node: "other"}), true)
	sc.mem.put(WithUnneeded(keptBy("idle"), true), true)

	sc.after(time.Second, sc.freeWanted)
	s := sc.add(sc.a, sc.barePod(), asking(pair, onlyAddr))

	sc.wantAddress("10.0.0.1", s)
}
