// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"slices"
	"testing"
	"time"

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
			w := newScene(t)
			w.idleClaims()
			pod := w.barePod()
			w.addWants(tt.blocked, w.b, pod, tt.request)
			w.markUnneeded()
			w.reason("does not need it")
			w.run(minFullTime)
			for range 3 { // the operator is down
				w.addWants(tt.blocked, w.b, pod, tt.request)
			}
			wanted := w.wanted()
			if len(wanted) != 1 {
				t.Fatalf("%d leases are wanted, want 1", len(wanted))
			}
			w.freeWanted()
			w.gets(wanted[0].Spec.Address, w.b, pod, tt.request)
			if n := len(w.wanted()); n > 0 {
				t.Errorf("%d more leases are wanted, want none", n)
			}
		})
	}
}

func TestUnneededAddressIsHandedOverWithinOneAttempt(t *testing.T) {
	w := newScene(t)
	w.idleClaims()
	w.markUnneeded()
	w.after(2*time.Second, w.freeWanted)
	first := w.startAdd(w.b, w.barePod(), pair)
	second := w.startAdd(w.a, w.barePod(), pair)
	if w.wait(first).err != nil || w.wait(second).err != nil {
		t.Errorf("got %v and %v, want an address for each pod", first.err, second.err)
	}
}

func TestUnneededAddressIsNotWantedWithoutNeed(t *testing.T) {
	w := newScene(t)
	w.idleClaims()
	w.markUnneeded()
	w.gets("10.0.0.3", w.b, w.barePod(), request("10.0.0.1-10.0.0.3/24"))
	w.addWants(ErrFull, w.b, w.barePod(), request("10.0.0.3-10.0.0.3/24"))
	w.add(w.b, w.replica("web-0"), sticky(pair))
	if n := len(w.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}

func TestPodKeepsAnAddressOfItsOwnChoice(t *testing.T) {
	w := newScene(t)
	r := sticky(lowest(pair))
	w.stop(w.gets("10.0.0.1", w.a, w.replica("web-0"), r))
	w.stop(w.gets("10.0.0.2", w.a, w.replica("web-0"), asking(r, onlyAddr.Next())))
	w.gets("10.0.0.2", w.a, w.replica("web-0"), r)
}

func TestEarlierAddressThatAnotherPodHasIsNotAwaited(t *testing.T) {
	w := newScene(t)
	w.stop(w.add(w.a, w.replica("web-0"), sticky(one)))
	w.stop(w.add(w.a, w.replica("web-0"), sticky(request("10.0.0.2-10.0.0.2/24"))))
	delete(w.mem.leases, Name("", onlyAddr))
	clear(w.delivered)
	w.add(w.b, w.barePod(), one)
	w.gets("10.0.0.2", w.a, w.replica("web-0"), sticky(pair))
}

func TestPodThatMovesToAnotherZoneRemembersItsAddress(t *testing.T) {
	w := newScene(t)
	zoneA := sticky(one)
	zoneB := sticky(request("10.0.1.1-10.0.1.1/24"))
	network := w.network
	network.Ranges = slices.Concat(zoneA.Ranges, zoneB.Ranges)
	w.b.agent.SetNetwork(network)
	w.stop(w.add(w.a, w.replica("web-0"), zoneA))
	w.stop(w.gets("10.0.1.1", w.b, w.replica("web-0"), zoneB))
	if got := Earlier(w.lease(netip.MustParseAddr("10.0.1.1"))); !slices.Equal(got, []netip.Addr{onlyAddr}) || len(w.replaced) != 1 {
		t.Errorf("the new address stands in for %s, with the events %q; want 10.0.0.1, and one event", got, w.replaced)
	}
	w.gets("10.0.0.1", w.a, w.replica("web-0"), zoneA) // the operator has not freed it yet
}

func TestUnneededAddressOfAnotherSpaceIsNotWanted(t *testing.T) {
	w := newScene(t)
	w.idleClaims()
	w.markUnneeded()
	w.mem.put(Object("red", "ns/other", onlyAddr, Holder{Node: "other"}), true)
	w.addWants(ErrFull, w.b, w.barePod(), onNetwork(one, "other", "red"))
	if n := len(w.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}

func TestPodWhoseClaimsAreUnknownAsksForNoOtherAddress(t *testing.T) {
	w := newScene(t)
	w.idleClaims()
	w.markUnneeded()
	w.script = func(verb string) fault {
		if verb == "list claims" {
			return loseRequest
		}
		return noFault
	}

	w.addWants(errNoAnswer, w.b, w.replica("web-1"), pair)

	if n := len(w.wanted()); n > 0 {
		t.Errorf("%d leases are wanted, want none", n)
	}
}
