// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// scene is a world without random faults, in which a test plays one case.
type scene struct {
	*world

	t    *testing.T
	a, b *simNode
}

func newScene(t *testing.T) scene {
	t.Helper()
	w := newWorld(1, 10)
	w.run(time.Minute)          // past the list that follows a start
	for _, n := range w.nodes { // and past the list of spaces that precedes a network's first address
		w.spawn(func() { n.agent.otherSpaces(t.Context(), &one) })
	}
	w.run(time.Second)
	w.requests = 0
	t.Cleanup(func() {
		w.close()
		if w.violation != nil {
			t.Error(w.violation)
		}
	})
	return scene{w, t, w.nodes[0], w.nodes[1]}
}

func (s *sandbox) finished() bool { return s.err != nil || s.results != nil }

func (sc scene) wait(s *sandbox) *sandbox {
	for !s.finished() {
		sc.run(time.Millisecond)
	}
	return s
}

func (sc scene) add(n *simNode, pod Reference, requests ...ipam.Request) *sandbox {
	sc.t.Helper()
	return sc.wantAddError(nil, n, pod, requests...)
}

func (sc scene) stop(s *sandbox) {
	sc.del(s)
	sc.deletePod(s.Pod)
	sc.run(time.Second)
}

// inject makes the next n requests of a kind fail.
func (sc scene) inject(verb string, f fault, n int) {
	sc.script = func(v string) fault {
		if v != verb || n == 0 {
			return noFault
		}
		n--
		return f
	}
}

// occupy leases the n lowest addresses to a node outside the world.
func (sc scene) occupy(r ipam.Request, n uint64) {
	for i := range n {
		sc.mem.put(Object("", "", ipam.Set(r.Ranges[0].Usable).At(i), Holder{Node: "other"}), true)
	}
}

func (sc scene) wantAddError(want error, n *simNode, pod Reference, requests ...ipam.Request) *sandbox {
	sc.t.Helper()
	s := sc.wait(sc.startAdd(n, pod, requests...))
	if !errors.Is(s.err, want) {
		sc.t.Fatalf("ADD of %s: %v, want %v", pod, s.err, want)
	}
	return s
}

func (sc scene) wantLeasesAfter(d time.Duration, want int) {
	sc.t.Helper()
	sc.run(d)
	if len(sc.mem.leases) != want {
		sc.t.Fatalf("%d leases after %s, want %d", len(sc.mem.leases), d, want)
	}
}

// wantRequests checks the number of requests since its last call.
func (sc scene) wantRequests(what string, least, most int) {
	sc.t.Helper()
	sc.t.Logf("%s: %d requests", what, sc.requests)
	if sc.requests < least || sc.requests > most {
		sc.t.Errorf("%s: want %d to %d", what, least, most)
	}
	sc.requests = 0
}

func (sc scene) wantSameAddresses(first, second *sandbox) *sandbox {
	sc.t.Helper()
	if len(first.addrs) == 0 || !slices.Equal(first.addrs, second.addrs) {
		sc.t.Fatalf("addresses %v and %v (errors %v, %v), want the same", first.addrs, second.addrs, first.err, second.err)
	}
	return second
}

func (sc scene) gets(want string, n *simNode, pod Reference, r ipam.Request) *sandbox {
	sc.t.Helper()
	s := sc.add(n, pod, r)
	if s.addrs[0].String() != want {
		sc.t.Fatalf("pod %s has %s, want %s", pod, s.addrs, want)
	}
	return s
}
