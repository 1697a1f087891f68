// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// count returns the number of successful requests of a kind since its last call.
func (sc scene) count(verb string) int {
	n := sc.injected[injection{verb, noFault}]
	delete(sc.injected, injection{verb, noFault})
	return n
}

// release deletes the lease of the range's ith address, as another node would.
func (sc scene) release(r ipam.Request, i uint64) {
	delete(sc.mem.leases, Name("", ipam.Set(r.Ranges[0].Usable).At(i)))
}

func (sc scene) wantNextPick(n *simNode, r ipam.Request, i uint64) {
	sc.t.Helper()
	if got, want := sc.add(n, sc.barePod(), r).addrs[0], ipam.Set(r.Ranges[0].Usable).At(i); got != want {
		sc.t.Errorf("got %s, want %s", got, want)
	}
}

func TestLowestListsAtMostFourBlocks(t *testing.T) {
	for _, leased := range []uint64{1000, exactLowest - 2, exactLowest + 1, 10000, 59000} {
		sc := newScene(t)
		r := lowest(sparse)
		sc.occupy(r, leased)
		sc.wantNextPick(sc.a, r, leased)
		if lists := sc.count("list block"); lists > 4 {
			t.Errorf("%d addresses leased: %d lists, want at most 4", leased, lists)
		}
		sc.wantRequests("ADD", 2, 16)
	}
}

func TestLowestIsExactInTheFirstBlocks(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	sc.occupy(r, exactLowest)
	for _, i := range []uint64{7, 1500, 2500, 3500} {
		sc.release(r, i)
	}
	for node, i := range []uint64{7, 1500, 2500, 3500, exactLowest} {
		sc.wantNextPick(sc.nodes[node], r, i)
	}
}

func TestLowestStaysDenseWhilePodsAreReplaced(t *testing.T) {
	const leased = 7000
	sc := newScene(t)
	r := lowest(sparse)
	sc.occupy(r, leased)
	for i := range uint64(300) {
		sc.release(r, i*997%leased)
		sc.add(sc.nodes[i%10], sc.barePod(), r)
		sc.run(time.Second)
	}
	if beyond := ipam.Set(r.Ranges[0].Usable).At(leased + 100); sc.mem.leases[Name("", beyond)] != nil {
		t.Errorf("300 replacements moved the top to %s or higher, want fewer than 100 addresses", beyond)
	}
}

func TestLowestFindsTheLastFreeAddress(t *testing.T) {
	sc := newScene(t)
	r := lowest(request("10.0.0.1-10.0.31.254/19"))
	sc.occupy(r, 8190)
	sc.release(r, 2500)
	sc.wantNextPick(sc.a, r, 2500)
	sc.wantAddError(ErrFull, sc.b, sc.barePod(), r)
}

func TestLargeFullRangeIsListedOnce(t *testing.T) {
	sc := newScene(t)
	r := request("10.0.0.1-10.0.15.254/20")
	sc.occupy(r, 4094)
	for range 40 {
		sc.wantAddError(ErrFull, sc.a, sc.barePod(), r)
		sc.run(15 * time.Second)
	}
	if lists, watches := sc.count("list block"), sc.count("watch"); lists != 4 || watches > 13 {
		t.Errorf("%d lists and %d watches in 10 minutes, want 4 and at most 13", lists, watches)
	}

	sc.run(maxFullTime)
	sc.inject("watch", loseRequest, 1)
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), r)
	if lists := sc.count("list block"); lists != 4 {
		t.Errorf("%d lists after a failed watch, want 4", lists)
	}

	sc.release(r, 3000)
	sc.release(r, 3001)
	sc.run(maxFullTime)
	sc.wantNextPick(sc.a, r, 3000)
	sc.wantNextPick(sc.a, r, 3001)
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), r)
	if lists := sc.count("list block"); lists != 0 {
		t.Errorf("%d lists to find two freed addresses, want none", lists)
	}

	for i := range uint64(100) {
		sc.release(r, i)
	}
	sc.run(maxFullTime)
	sc.count("watch")
	for range 100 {
		sc.add(sc.a, sc.barePod(), r)
	}
	if watches := sc.count("watch"); watches != 1 {
		t.Errorf("%d watches after many addresses were freed, want 1", watches)
	}
}

// Such an address becomes free without an event that the watch would show.
func TestFullRangeWithUnlistedAddressIsListedAgain(t *testing.T) {
	sc := newScene(t)
	r := request("10.0.0.1-10.0.1.254/23")
	sc.occupy(r, 510)
	sc.mem.leases[Name("", onlyAddr)].Labels = nil
	for range 2 {
		sc.wantAddError(ErrFull, sc.a, sc.barePod(), r)
		sc.run(maxFullTime)
	}
	if watches := sc.count("watch"); watches != 0 {
		t.Errorf("%d watches, want none", watches)
	}
}

func TestFailedListsBackOff(t *testing.T) {
	sc := newScene(t)
	r := lowest(single)
	sc.inject("list block", loseRequest, 7)
	for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		sc.wantAddError(errNoAnswer, sc.a, sc.barePod(), r)
		sc.wantRequests("failed list", 1, 1)
		sc.run(seconds*time.Second - latency)
		sc.wantAddError(errNoAnswer, sc.a, sc.barePod(), r)
		sc.wantRequests("during the pause", 0, 0)
		sc.run(latency)
	}
	sc.add(sc.a, sc.barePod(), r)
}

func TestRetriesOnFullRangeLeaseNothingElse(t *testing.T) {
	const v4, v6 = "10.0.0.1-10.0.0.1/24", "fd00::1-fd00::ffff/64"
	for name, requests := range map[string][]ipam.Request{
		"dual stack":   {lowest(request(v6, v4))},
		"sticky":       {sticky(lowest(request(v6, v4)))},
		"two networks": {request(v6), lowest(request(v4))},
	} {
		sc := newScene(t)
		holder := sc.add(sc.b, sc.barePod(), one)
		pod := sc.replica("web-0")
		sc.wantAddError(ErrFull, sc.a, pod, requests...)
		sc.count("create")
		for range 20 {
			sc.run(15 * time.Second)
			sc.wantAddError(ErrFull, sc.a, pod, requests...)
		}
		if creates := sc.count("create"); creates != 0 {
			t.Errorf("%s: 20 retries created %d leases, want none", name, creates)
		}
		sc.del(holder)
		sc.run(maxFullTime)
		sc.add(sc.a, pod, requests...)
	}
}

func TestFullRangeIsSearchedAgainAfterAnOutage(t *testing.T) {
	sc := newScene(t)
	r := request("10.0.0.1-10.0.1.254/23")
	sc.occupy(r, 510)
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), r)
	delete(sc.mem.leases, Name("", onlyAddr))
	sc.reconnect(sc.a)
	sc.run(minFullTime)
	sc.wantAddress("10.0.0.1", sc.add(sc.a, sc.barePod(), r))
	if n := sc.injected[injection{"watch", noFault}]; n > 0 {
		t.Errorf("%d watches from a revision before the outage, want none", n)
	}
}
