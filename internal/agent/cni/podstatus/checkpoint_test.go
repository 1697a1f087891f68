// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The checkpoint lets the next agent handle sandboxes that changed while no agent ran.
func TestChangesWhileAgentDown(t *testing.T) {
	for name, c := range map[string]struct {
		writes int
		while  func(r *replacement)
		after  func(r *replacement)
		want   func(r *replacement) []any
	}{
		"another one":                 {3, func(r *replacement) { r.drop(r.old); r.put(finished(r.new)) }, nil, func(r *replacement) []any { return statusOf(r.new, "10.0.0.3") }},
		"none":                        {2, func(r *replacement) { r.drop(r.old) }, nil, nil},
		"none, and another one later": {3, func(r *replacement) { r.drop(r.old) }, func(r *replacement) { r.add() }, func(r *replacement) []any { return statusOf(r.new, "10.0.0.3") }},
		"the same":                    {1, func(*replacement) {}, nil, func(r *replacement) []any { return statusOf(r.old, "10.0.0.2") }},
		"it cannot be read":           {1, func(r *replacement) { r.corrupt(r.old) }, nil, func(r *replacement) []any { return statusOf(r.old, "10.0.0.2") }},
		"the pod ended":               {1, func(r *replacement) { r.drop(r.old); r.set("a", func(p *pod) { p.terminal = true }) }, nil, func(r *replacement) []any { return statusOf(r.old, "10.0.0.2") }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &replacement{rig: newRig(t)}
				var kept []PodEntries
				seen := make(chan struct{})
				r.checkpoint = &Checkpoint{
					Load:  func() []PodEntries { return kept },
					Save:  func(all []PodEntries) { kept = all },
					After: []<-chan struct{}{seen},
				}
				r.restart()
				close(seen)

				r.startAgent()
				r.pod("a")
				r.set("a", func(p *pod) { p.annotation = "[" + foreignText + "]" })
				r.old = finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb"))
				r.put(r.old)
				r.advance(time.Minute)
				r.stopAgent()

				r.new = sandbox("c2", "a", "uid-a", "10.0.0.3/24")
				c.while(r)
				// Before the caches sync, nothing is removed or forgotten.
				r.checkpoint.After = []<-chan struct{}{make(chan struct{})}

				r.startAgent()
				r.advance(time.Hour)
				r.stopAgent()
				r.checkpoint.After = nil
				r.startAgent()
				r.advance(time.Hour)
				if c.after != nil {
					c.after(r)
				}

				var want []any
				if c.want != nil {
					want = c.want(r)
				}
				r.want("a", c.writes, append(want, foreign)...)

				r.drop(r.old)
				r.remove("a")
				r.drop(r.new)
				r.advance(time.Hour)
				r.stopAgent()
				if len(kept) != 0 {
					t.Errorf("checkpoint %+v", kept)
				}
			})
		})
	}
}

// The checkpoint is restored during a reconcile that would otherwise find nothing to do.
func TestRestoreDuringReconcile(t *testing.T) {
	old := sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb")
	known := PodEntries{Namespace: "default", Name: "a", UID: "uid-a"}
	for _, name := range namesOf(old) {
		known.Entries = append(known.Entries, Entry{name.Network, name.Interface, "c1"})
	}
	status, _ := json.Marshal(statusOf(old, "10.0.0.2"))
	for _, look := range []func(r *rig){
		func(r *rig) { r.put(finished(sandbox("c2", "a", "uid-a", "10.0.0.2/24"))) },
		func(r *rig) { r.Changed("uid-a") },
	} {
		bubble(t, func(r *rig) {
			r.pod("a")
			r.set("a", func(p *pod) { p.annotation = string(status) })
			r.advance(time.Minute)
			r.read = sync.OnceFunc(func() { r.restore(known) })
			look(r)
			r.advance(time.Hour)
			if now := r.annotation("a"); strings.Contains(now, "netb") || r.written() != 1 {
				t.Errorf("%d writes: %s", r.written(), now)
			}
		})
	}
}

// A record from the previous boot is cleaned up before its pod reaches the cache.
func TestGoneBeforePodsAreSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		seen := make(chan struct{})
		r.checkpoint = &Checkpoint{Load: func() []PodEntries { return nil }, Save: func([]PodEntries) {}, After: []<-chan struct{}{seen}}
		r.restart()
		r.lag(true)
		s := dead(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		status, _ := json.Marshal(statusOf(s, "10.0.0.2"))
		r.set("a", func(p *pod) { *p = pod{uid: "uid-a", annotation: string(status)} })
		podless := dead(sandbox("c2", "b", "uid-b", "10.0.0.3/24"))
		r.put(s)
		r.put(podless)
		defer r.run()()
		r.advance(time.Minute)
		r.drop(s)
		r.drop(podless)
		r.advance(time.Minute)
		r.lag(false)
		close(seen)
		r.advance(time.Minute)
		r.want("a", 1)
		r.advance(time.Minute)
		if len(r.state) != 0 {
			t.Errorf("leaked %v", r.state)
		}
	})
}

// A failed save is retried without further changes, because the agent may be killed at any time.
func TestCheckpointSaveRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var kept []PodEntries
		var room atomic.Bool
		r.checkpoint = &Checkpoint{Load: func() []PodEntries { return nil }, Save: func(all []PodEntries) {
			if room.Load() {
				kept = all
			}
		}}
		r.restart()
		defer r.run()()
		r.pod("a")
		r.put(finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24")))
		r.advance(time.Minute)
		room.Store(true)
		r.advance(2 * resyncEvery)
		if len(kept) != 1 {
			t.Errorf("checkpoint %+v", kept)
		}
	})
}
