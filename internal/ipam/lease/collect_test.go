// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sweep checks all leases once, and returns the causes that the Collector reports.
func (sc scene) sweep(cached Cluster) (causes []Cause) {
	sc.t.Helper()
	leases, _ := sc.mem.List(sc.t.Context(), "")
	co := NewCollector(simStore{w: sc.world}, nodeGrace, func(_ *Lease, c Cause) { causes = append(causes, c) })
	require.NoError(sc.t, sc.call(func(ctx context.Context) error { return co.Sweep(ctx, leases, cached) }))
	return causes
}

func TestSweepOfAHealthyClusterSendsNothing(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.barePod(), sparse)
	sc.idleClaims()
	sc.requests = 0

	assert.Empty(t, sc.sweep(sc))

	sc.wantRequests("a sweep", 0, 0)
}

func TestSweepSaysWhyItReleasesAnAddress(t *testing.T) {
	for name, tt := range map[string]struct {
		pod      *Reference // that holds the lease on a dead node
		finished bool
		want     []Cause
	}{
		"no holder":                  {want: []Cause{CauseUnclaimed}},
		"finished pod":               {pod: &Reference{Namespace: "ns", Name: "web", UID: "1"}, finished: true, want: []Cause{CauseDeadNode}},
		"running pod":                {pod: &Reference{Namespace: "ns", Name: "web", UID: "1"}},
		"running pod of unknown UID": {pod: &Reference{Namespace: "ns", Name: "web"}},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.a.OutOfService = true
			sc.pods["web"] = Pod{UID: "1", StaticUID: "static", Finished: tt.finished}
			var holders []Holder
			if tt.pod != nil {
				holders = []Holder{{Node: sc.a.name, Pod: *tt.pod}}
			}
			sc.mem.put(Object("", one.Network, onlyAddr, holders...), true)

			assert.Equal(t, tt.want, sc.sweep(sc))
		})
	}
}

func TestNodeThatIsDeletedDuringASweepGetsItsDelay(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.barePod(), one)
	sc.deletePod(s.Pod)
	sc.a.OutOfService = true
	sc.before("get node", func() { sc.a.absent = true })

	assert.Empty(t, sc.sweep(sc))
}

func TestSweepReportsItsFirstFailureButNoOutdatedLease(t *testing.T) {
	store := NewMemory()
	deleted := []*Lease{Object("", "", onlyAddr), Object("", "", onlyAddr.Next())}

	err := NewCollector(store, nodeGrace, nil).Sweep(t.Context(), deleted, store)
	assert.NoError(t, err)

	err = NewCollector(failing(store, "delete", errNoAnswer), nodeGrace, nil).Sweep(t.Context(), deleted, store)
	assert.ErrorContains(t, err, "10.0.0.1: no answer")
}
