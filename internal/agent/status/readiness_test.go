// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package status_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/agent/status"
)

// step is one event and the expected state after it.
type step struct {
	set     string // the condition, "" = Stop
	ok      bool
	why     string
	change  bool     // Changed fires
	publish bool     // conf_published is reached
	reasons []string // nil = ready
}

func TestSequences(t *testing.T) {
	const (
		records, caches, planner = status.RecordsLoaded, status.CachesSynced, status.PlannerListening
		primary, published       = status.PrimaryConf, status.ConfPublished
	)
	up := func(more ...step) []step {
		return append([]step{
			{
				set:     records,
				ok:      true,
				change:  true,
				reasons: []string{"caches_synced: still starting", "planner_listening: still starting", "primary_conf: still starting", "conf_published: still starting"},
			},
			{
				set:     caches,
				ok:      true,
				change:  true,
				reasons: []string{"planner_listening: still starting", "primary_conf: still starting", "conf_published: still starting"},
			},
			{set: planner, ok: true, change: true, reasons: []string{"primary_conf: still starting", "conf_published: still starting"}},
			{set: primary, ok: true, change: true, publish: true, reasons: []string{"conf_published: still starting"}},
			{set: published, ok: true, change: true, publish: true},
		}, more...)
	}

	tests := map[string][]step{
		"start-up in order": up(),
		"in any order": {
			{published, true, "", true, false, []string{"records_loaded: still starting", "caches_synced: still starting", "planner_listening: still starting", "primary_conf: still starting"}},
			{primary, true, "", true, false, []string{"records_loaded: still starting", "caches_synced: still starting", "planner_listening: still starting"}},
			{planner, true, "", true, false, []string{"records_loaded: still starting", "caches_synced: still starting"}},
			{records, true, "", true, false, []string{"caches_synced: still starting"}},
			{caches, true, "", true, true, nil},
		},
		"the primary conf is removed and restored": up(
			step{primary, false, "file is gone", true, false, []string{"primary_conf: file is gone"}},
			step{primary, false, "file is gone", false, false, []string{"primary_conf: file is gone"}},
			step{primary, false, "file is broken", true, false, []string{"primary_conf: file is broken"}},
			step{primary, true, "left over", true, true, nil},
			step{primary, true, "", false, true, nil},
		),
		"publishing fails, which is its own turn": up(
			step{published, false, "disk is full", true, true, []string{"conf_published: disk is full"}},
			step{published, false, "", true, true, []string{"conf_published: pending"}},
			step{published, true, "", true, true, nil},
		),
		"stopping is permanent": up(
			step{"", false, "terminated", true, false, []string{"stopping: terminated"}},
			step{"", false, "killed", false, false, []string{"stopping: terminated"}},
			step{caches, false, "stopped", true, false, []string{"stopping: terminated", "caches_synced: stopped"}},
			step{caches, true, "", true, false, []string{"stopping: terminated"}},
		),
		"a further condition is the last": up(
			step{"nri", false, "no socket", true, true, []string{"nri: no socket"}},
			step{"nri", true, "", true, true, nil},
			step{"dra", true, "", true, true, nil},
		),
	}

	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			m := status.NewTracker(time.Now, status.Order...)
			if ready, _ := m.Ready(); ready {
				t.Fatal("ready before anything was set")
			}
			for i, s := range steps {
				changed := m.Changed()
				if s.set == "" {
					m.Stop(s.why)
				} else {
					m.Set(s.set, s.ok, s.why)
				}
				if got := closed(changed); got != s.change {
					t.Errorf("step %d: changed %v, want %v", i, got, s.change)
				}
				ready, reasons := m.Ready()
				if diff := cmp.Diff(s.reasons, reasons); diff != "" || ready != (s.reasons == nil) {
					t.Errorf("step %d: ready %v, reasons (-want +got):\n%s", i, ready, diff)
				}
				if got := m.Reached(published); got != s.publish {
					t.Errorf("step %d: publishing has its turn: %v, want %v", i, got, s.publish)
				}
			}
		})
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Since changes with OK, not with the reason.
func TestSince(t *testing.T) {
	clock := time.Unix(0, 0)
	m := status.NewTracker(func() time.Time { clock = clock.Add(time.Second); return clock }, "a", "b")
	m.Set("a", true, "")
	m.Set("b", false, "first")
	m.Set("a", true, "")
	m.Set("a", false, "gone")
	m.Set("a", false, "still gone")
	want := []debug.Condition{
		{Name: "a", Why: "still gone", Since: time.Unix(4, 0)},
		{Name: "b", Why: "first", Since: time.Unix(2, 0)},
	}
	got := m.Conditions()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("conditions (-want +got):\n%s", diff)
	}
	got[0].OK = true
	if m.Reached("b") {
		t.Error("Conditions did not return a copy")
	}
	if m.Reached("nobody") {
		t.Error("an unknown condition has its turn")
	}
}

// A waiter that calls Changed before reading misses no change.
func TestWaiters(t *testing.T) {
	m := status.NewTracker(time.Now, status.Order...)
	var wait sync.WaitGroup
	for range 8 {
		wait.Go(func() {
			for {
				changed := m.Changed()
				if ready, _ := m.Ready(); ready {
					return
				}
				<-changed
			}
		})
	}
	names := status.Order
	slices.Reverse(names)
	for _, name := range names {
		m.Set(name, true, "")
	}
	wait.Wait()
}
