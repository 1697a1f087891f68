// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/wake"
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

func TestLowestAddressIsPickedAgainAsSoonAsItIsFree(t *testing.T) {
	sc := newScene(t)
	r := lowest(sparse)
	sc.refusal = refusal(http.StatusForbidden)
	sc.wantAddError(sc.refusal, sc.a, sc.barePod(), r)
	sc.refusal = nil

	afterFailure := sc.add(sc.a, sc.barePod(), r)
	sc.wantAddress("10.1.0.1", afterFailure)
	sc.stop(afterFailure)

	afterRelease := sc.add(sc.a, sc.barePod(), r)
	sc.wantAddress("10.1.0.1", afterRelease)
	assert.Equal(t, 1, sc.count("list block"), "lists")
}

func TestListsThatFailTogetherCauseTheShortestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(configOf(delaying(NewMemory(), "list block", 2*time.Second)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var adds sync.WaitGroup
		for _, space := range spaces {
			adds.Go(func() {
				_, err := allocate(ctx, a, "pod"+space, onNetwork(lowest(one), "net"+space, space))
				assert.ErrorIs(t, err, context.DeadlineExceeded)
			})
		}
		adds.Wait()

		time.Sleep(minListPause)
		_, err := allocate(t.Context(), a, "later", lowest(one))

		assert.NoError(t, err)
	})
}

// fullStore shows a lease for every address, and has a new version at each list.
type fullStore struct {
	Store

	lists       int
	watchedFrom string
}

func newFullStore() *fullStore { return &fullStore{Store: failing(NewMemory(), "create", ErrExists)} }

func (s *fullStore) Block(_ context.Context, _ string, first netip.Addr) (leased []netip.Addr, version string, _ error) {
	for addr := first; blockOf(first).Contains(addr); addr = addr.Next() {
		leased = append(leased, addr)
	}
	s.lists++
	return leased, strconv.Itoa(s.lists), nil
}

func (s *fullStore) Freed(_ context.Context, _ string, _ ipam.Set, since string) ([]netip.Addr, string, error) {
	s.watchedFrom = since
	return nil, since, nil
}

// From a later version, the watch would miss an address that was freed during the search.
func TestFullRangeIsWatchedFromItsOldestList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newFullStore()
		a := New(configOf(store))
		r := request("10.0.3.255-10.0.7.255/16") // a random search nearly always starts in the second block

		for _, pod := range []string{"searches", "watches"} {
			_, err := allocate(t.Context(), a, pod, r)
			require.ErrorIs(t, err, ErrFull)
			time.Sleep(minFullTime)
		}

		assert.Equal(t, "1", store.watchedFrom)
	})
}

func TestSearchThatOutlastsItsFirstListFindsTheRangeFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := delaying(newFullStore(), "list block", 2*blockTTL)
		a := New(configOf(store))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()

		// Each search of another pod discards the expired lists.
		noRoom := ipam.Request{Ranges: []ipam.Range{{Subnet: one.Ranges[0].Subnet}}}
		go func() {
			for wake.Pause(ctx, time.Second) {
				_, err := allocate(ctx, a, "other", noRoom)
				assert.ErrorIs(t, err, ErrFull)
			}
		}()

		_, err := allocate(ctx, a, "slow", lowest(request("10.0.0.1-10.0.7.254/16")))

		assert.ErrorIs(t, err, ErrFull)
	})
}
