// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

func TestNewSandboxGetsTheAddressAsSoonAsItsHolderHasStopped(t *testing.T) {
	const stopTime = 8 * time.Second
	for name, c := range map[string]struct {
		request ipam.Request
		pod     func(scene) Reference
	}{
		"requested": {asking(one, onlyAddr), func(sc scene) Reference { return sc.ownedBy(replicaSetKind, "dns") }},
		"claimed":   {withClaim(sparse, "kept"), func(sc scene) Reference { return sc.barePod() }},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.starting = true
			sc.newClaim("kept")
			old := sc.add(sc.a, c.pod(sc), c.request)
			sc.terminate(old.Pod, 10*time.Second)
			sc.after(stopTime, func() { sc.del(old) })
			start := sc.elapsed

			next := sc.add(sc.b, c.pod(sc), c.request)

			assert.Equal(t, old.addrs, next.addrs)
			assert.InDelta(t, stopTime, sc.elapsed-start, float64(time.Second))
		})
	}
}

func TestWaitForAnAddressEndsWhenNothingSuggestsItsRelease(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(sc scene, old Reference)
		next    string
		wait    time.Duration
	}{
		"the holder runs":        {func(scene, Reference) {}, "other", 0},
		"a stalled rollout":      {func(scene, Reference) {}, "dns", rolloutWait},
		"the holder hangs":       {func(sc scene, old Reference) { sc.terminate(old, 3*time.Second) }, "dns", 3*time.Second + releaseWait},
		"its node is not ready":  {func(sc scene, old Reference) { sc.terminate(old, time.Minute); sc.a.Ready = false }, "other", 0},
		"the caller is hot-plug": {func(sc scene, old Reference) { sc.terminate(old, time.Minute); sc.starting = false }, "dns", 0},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.starting = true
			old := sc.add(sc.a, sc.ownedBy(replicaSetKind, "dns"), asking(one, onlyAddr))
			c.prepare(sc, old.Pod)
			start := sc.elapsed

			sc.wantAddError(ErrInUse, sc.b, sc.ownedBy(replicaSetKind, c.next), asking(one, onlyAddr))

			assert.InDelta(t, c.wait, sc.elapsed-start, float64(time.Second))
		})
	}
}

func TestPodOfAnotherNamespaceDoesNotWaitForAHandover(t *testing.T) {
	sc := newScene(t)
	sc.starting = true
	r := asking(one, onlyAddr)
	old := sc.add(sc.a, sc.ownedBy(replicaSetKind, "dns"), r)
	sc.terminate(old.Pod, 10*time.Second)
	sc.after(5*time.Second, func() { sc.del(old) })
	staging := sc.ownedBy(replicaSetKind, "dns")
	staging.Namespace = "staging"

	sc.wantAddError(ErrInUse, sc.b, staging, r)
	replacement := sc.add(sc.b, sc.ownedBy(replicaSetKind, "dns"), r)

	// A move between namespaces succeeds once the address is released.
	sc.stop(replacement)
	sc.add(sc.b, staging, r)
}

func TestLostSandboxBlocksAnOutsideAddressOnlyIfItsPodCanEvictIt(t *testing.T) {
	for _, evicts := range []bool{true, false} {
		sc := newScene(t)
		sc.starting = true
		sc.evicts = evicts
		pod := sc.barePod()
		r := outside(sparse, netip.MustParseAddr("10.9.0.1"))
		lost := sc.add(sc.a, pod, r)

		next := sc.wait(sc.startAdd(sc.a, pod, r))

		if !evicts {
			require.NoError(t, next.err)
			continue
		}
		blockers := ipam.BlockersOf(next.err)
		require.Len(t, blockers, 1)
		assert.Equal(t, lost.Container, blockers[0].Container)
	}
}
