// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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

// add runs a pod's ADD on a node, which must succeed.
func (sc scene) add(n *simNode, pod Reference, requests ...ipam.Request) *sandbox {
	sc.t.Helper()
	return sc.wantAddError(nil, n, pod, requests...)
}

// stop deletes a pod, and gives its agent the time to release the addresses.
func (sc scene) stop(s *sandbox) {
	sc.del(s)
	sc.deletePod(s.Pod)
	sc.run(time.Second)
}

// call runs f, which may send requests, in simulated time.
func (sc scene) call(f func(context.Context) error) (err error) {
	done := false
	sc.spawn(func() {
		err = f(sc.t.Context())
		done = true
	})
	for !done {
		sc.run(latency)
	}
	return err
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

// before calls f just before each request of a kind, as a concurrent writer would act.
func (sc scene) before(verb string, f func()) {
	sc.script = func(v string) fault {
		if v == verb {
			f()
		}
		return noFault
	}
}

// editClaim changes a stored claim.
func (sc scene) editClaim(name string, change func(*Claim)) {
	sc.t.Helper()
	_, err := sc.mem.changeClaim(sc.mem.claims["ns/"+name], change)
	require.NoError(sc.t, err)
}

// restartAgent restarts a node's agent, and gives it the time for its repairs.
func (sc scene) restartAgent(n *simNode) {
	n.stopAgent()
	sc.startAgent(n)
	sc.run(time.Minute)
}

// occupy leases the n lowest addresses to a node outside the world.
func (sc scene) occupy(r ipam.Request, n uint64) {
	for i := range n {
		sc.mem.put(Object("", "", ipam.Set(r.Ranges[0].Usable).At(i), Holder{Node: "other"}), true)
	}
}

// wantAddError runs a pod's ADD on a node, and checks its error. want may be nil.
func (sc scene) wantAddError(want error, n *simNode, pod Reference, requests ...ipam.Request) *sandbox {
	sc.t.Helper()
	s := sc.wait(sc.startAdd(n, pod, requests...))
	if !errors.Is(s.err, want) {
		sc.t.Fatalf("ADD of %s: %v, want %v", pod, s.err, want)
	}
	return s
}

// wantLeasesAfter lets time pass, and then checks the number of leases.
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

// wantAddress checks the first address of a sandbox.
func (sc scene) wantAddress(want string, s *sandbox) {
	sc.t.Helper()
	require.Equal(sc.t, want, s.addrs[0].String(), "address of pod %s", s.Pod)
}

func (sc scene) wantSameAddresses(first, second *sandbox) {
	sc.t.Helper()
	require.NotEmpty(sc.t, first.addrs, "addresses of pod %s (error: %v)", first.Pod, first.err)
	require.Equal(sc.t, first.addrs, second.addrs, "addresses of pod %s (error: %v)", second.Pod, second.err)
}

// overlapping asks for two addresses from one subnet.
var overlapping = request("10.1.0.1-10.1.255.254/16", "10.1.0.1-10.1.255.254/16")

// fresh stands for an address that the earlier sandbox did not have.
const fresh = -1

// wantKept checks, for each address of the later sandbox, its index among those of the earlier one.
func (sc scene) wantKept(want []int, earlier, later *sandbox) {
	sc.t.Helper()
	var kept []int
	for _, addr := range later.addrs {
		kept = append(kept, slices.Index(earlier.addrs, addr))
	}
	assert.Equal(sc.t, want, kept, "indices of %s in %s", later.addrs, earlier.addrs)
}

// interfaces holds the requests of one pod.
type interfaces = []ipam.Request

func onInterface(r ipam.Request, name string) ipam.Request {
	r.Interface = name
	return r
}
