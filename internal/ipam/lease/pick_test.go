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

func (sc scene) addGets(n *simNode, r ipam.Request, i uint64) {
	sc.t.Helper()
	if got, want := sc.add(n, sc.barePod(), r).addrs[0], ipam.Set(r.Ranges[0].Usable).At(i); got != want {
		sc.t.Errorf("got %s, want %s", got, want)
	}
}

func TestLowestListsAtMostFourBlocks(t *testing.T) {
	for _, leased := range []uint64{1000, exactLowest - 2, exactLowest + 1, 10000, 59000} {
		w := newScene(t)
		r := lowest(sparse)
		w.occupy(r, leased)
		w.addGets(w.a, r, leased)
		if lists := w.count("list block"); lists > 4 {
			t.Errorf("%d addresses leased: %d lists, want at most 4", leased, lists)
		}
		w.sent("ADD", 2, 16)
	}
}

func TestLowestIsExactInTheFirstBlocks(t *testing.T) {
	w := newScene(t)
	r := lowest(sparse)
	w.occupy(r, exactLowest)
	for _, i := range []uint64{7, 1500, 2500, 3500} {
		w.release(r, i)
	}
	for node, i := range []uint64{7, 1500, 2500, 3500, exactLowest} {
		w.addGets(w.nodes[node], r, i)
	}
}

func TestLowestStaysDenseWhilePodsAreReplaced(t *testing.T) {
	const leased = 7000
	w := newScene(t)
	r := lowest(sparse)
	w.occupy(r, leased)
	for i := range uint64(300) {
		w.release(r, i*997%leased)
		w.add(w.nodes[i%10], w.barePod(), r)
		w.run(time.Second)
	}
	if beyond := ipam.Set(r.Ranges[0].Usable).At(leased + 100); w.mem.leases[Name("", beyond)] != nil {
		t.Errorf("300 replacements moved the top to %s or higher, want fewer than 100 addresses", beyond)
	}
}

func TestLowestFindsTheLastFreeAddress(t *testing.T) {
	w := newScene(t)
	r := lowest(request("10.0.0.1-10.0.31.254/19"))
	w.occupy(r, 8190)
	w.release(r, 2500)
	w.addGets(w.a, r, 2500)
	w.addWants(ErrFull, w.b, w.barePod(), r)
}

func TestLargeFullRangeIsListedOnce(t *testing.T) {
	w := newScene(t)
	r := request("10.0.0.1-10.0.15.254/20")
	w.occupy(r, 4094)
	for range 40 {
		w.addWants(ErrFull, w.a, w.barePod(), r)
		w.run(15 * time.Second)
	}
	if lists, watches := w.count("list block"), w.count("watch"); lists != 4 || watches > 13 {
		t.Errorf("%d lists and %d watches in 10 minutes, want 4 and at most 13", lists, watches)
	}

	w.run(maxFullTime)
	w.inject("watch", loseRequest, 1)
	w.addWants(ErrFull, w.a, w.barePod(), r)
	if lists := w.count("list block"); lists != 4 {
		t.Errorf("%d lists after a failed watch, want 4", lists)
	}

	w.release(r, 3000)
	w.release(r, 3001)
	w.run(maxFullTime)
	w.addGets(w.a, r, 3000)
	w.addGets(w.a, r, 3001)
	w.addWants(ErrFull, w.a, w.barePod(), r)
	if lists := w.count("list block"); lists != 0 {
		t.Errorf("%d lists to find two freed addresses, want none", lists)
	}

	for i := range uint64(100) {
		w.release(r, i)
	}
	w.run(maxFullTime)
	w.count("watch")
	for range 100 {
		w.add(w.a, w.barePod(), r)
	}
	if watches := w.count("watch"); watches != 1 {
		t.Errorf("%d watches after many addresses were freed, want 1", watches)
	}
}

// Such an address becomes free without an event that the watch would show.
func TestFullRangeWithUnlistedAddressIsListedAgain(t *testing.T) {
	w := newScene(t)
	r := request("10.0.0.1-10.0.1.254/23")
	w.occupy(r, 510)
	w.mem.leases[Name("", onlyAddr)].Labels = nil
	for range 2 {
		w.addWants(ErrFull, w.a, w.barePod(), r)
		w.run(maxFullTime)
	}
	if watches := w.count("watch"); watches != 0 {
		t.Errorf("%d watches, want none", watches)
	}
}

func TestFailedListsBackOff(t *testing.T) {
	w := newScene(t)
	r := lowest(single)
	w.inject("list block", loseRequest, 7)
	for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		w.addWants(errNoAnswer, w.a, w.barePod(), r)
		w.sent("failed list", 1, 1)
		w.run(seconds*time.Second - latency)
		w.addWants(errNoAnswer, w.a, w.barePod(), r)
		w.sent("during the pause", 0, 0)
		w.run(latency)
	}
	w.add(w.a, w.barePod(), r)
}

func TestRetriesOnFullRangeLeaseNothingElse(t *testing.T) {
	const v4, v6 = "10.0.0.1-10.0.0.1/24", "fd00::1-fd00::ffff/64"
	for name, requests := range map[string][]ipam.Request{
		"dual stack":   {lowest(request(v6, v4))},
		"sticky":       {sticky(lowest(request(v6, v4)))},
		"two networks": {request(v6), lowest(request(v4))},
	} {
		w := newScene(t)
		holder := w.add(w.b, w.barePod(), one)
		pod := w.replica("web-0")
		w.addWants(ErrFull, w.a, pod, requests...)
		w.count("create")
		for range 20 {
			w.run(15 * time.Second)
			w.addWants(ErrFull, w.a, pod, requests...)
		}
		if creates := w.count("create"); creates != 0 {
			t.Errorf("%s: 20 retries created %d leases, want none", name, creates)
		}
		w.del(holder)
		w.run(maxFullTime)
		w.add(w.a, pod, requests...)
	}
}

func TestFullRangeIsSearchedAgainAfterAnOutage(t *testing.T) {
	w := newScene(t)
	r := request("10.0.0.1-10.0.1.254/23")
	w.occupy(r, 510)
	w.addWants(ErrFull, w.a, w.barePod(), r)
	delete(w.mem.leases, Name("", onlyAddr))
	w.reconnect(w.a)
	w.run(minFullTime)
	w.gets("10.0.0.1", w.a, w.barePod(), r)
	if n := w.injected[injection{"watch", noFault}]; n > 0 {
		t.Errorf("%d watches from a revision before the outage, want none", n)
	}
}
