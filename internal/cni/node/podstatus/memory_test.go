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

	"github.com/weftnet/weft/internal/cni/planner"
)

// TestGoneWhileTheAgentIsAway: what becomes of a pod's sandboxes while there is no agent is known to
// the next one by what the last one put down.
func TestGoneWhileTheAgentIsAway(t *testing.T) {
	for name, c := range map[string]struct {
		writes int
		while  func(r *rigged)
		after  func(r *rigged)
		want   func(r *rigged) []any
	}{
		"another one":                 {3, func(r *rigged) { r.drop(r.old); r.put(finished(r.new)) }, nil, func(r *rigged) []any { return statusOf(r.new, "10.0.0.3") }},
		"none":                        {2, func(r *rigged) { r.drop(r.old) }, nil, nil},
		"none, and another one later": {3, func(r *rigged) { r.drop(r.old) }, func(r *rigged) { r.add() }, func(r *rigged) []any { return statusOf(r.new, "10.0.0.3") }},
		"the same":                    {1, func(*rigged) {}, nil, func(r *rigged) []any { return statusOf(r.old, "10.0.0.2") }},
		"it cannot be read":           {1, func(r *rigged) { r.spoil(r.old) }, nil, func(r *rigged) []any { return statusOf(r.old, "10.0.0.2") }},
		"the pod ended":               {1, func(r *rigged) { r.drop(r.old); r.set("a", func(p *pod) { p.terminal = true }) }, nil, func(r *rigged) []any { return statusOf(r.old, "10.0.0.2") }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &rigged{rig: newRig(t)}
				var kept []Remembered
				seen := make(chan struct{})
				r.memory = &Memory{
					Load: func() []Remembered { return kept }, Save: func(all []Remembered) { kept = all }, After: []<-chan struct{}{seen},
				}
				r.anew()
				close(seen)
				r.back()
				r.pod("a")
				r.set("a", func(p *pod) { p.annotation = "[" + foreignText + "]" })
				r.old = finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb"))
				r.put(r.old)
				r.pass(time.Minute)
				r.away()
				r.new = sandbox("c2", "a", "uid-a", "10.0.0.3/24")
				c.while(r)
				// Nobody has seen records or pods yet: nothing is taken for gone, nor forgotten.
				r.memory.After = []<-chan struct{}{make(chan struct{})}
				r.back()
				r.pass(time.Hour)
				r.away()
				r.memory.After = nil
				r.back()
				r.pass(time.Hour)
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
				r.pass(time.Hour)
				r.away()
				if len(kept) != 0 {
					t.Errorf("kept %+v", kept)
				}
			})
		})
	}
}

// TestRecalledMeanwhile: what an earlier agent knew of a pod comes while the pod is looked at, whose status
// seems right without, or which seems to have none of ours.
func TestRecalledMeanwhile(t *testing.T) {
	old := sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb")
	known := Remembered{Pod: planner.PodRef{Namespace: "default", Name: "a", UID: "uid-a"}}
	for _, name := range namesOf(old) {
		known.Had = append(known.Had, Had{name, "c1"})
	}
	status, _ := json.Marshal(statusOf(old, "10.0.0.2"))
	for _, look := range []func(r *rig){
		func(r *rig) { r.put(finished(sandbox("c2", "a", "uid-a", "10.0.0.2/24"))) },
		func(r *rig) { r.Changed("uid-a") },
	} {
		bubble(t, func(r *rig) {
			r.pod("a")
			r.set("a", func(p *pod) { p.annotation = string(status) })
			r.pass(time.Minute)
			r.read = sync.OnceFunc(func() { r.recall(known) })
			look(r)
			r.pass(time.Hour)
			if now := r.annotation("a"); strings.Contains(now, "netb") || r.written() != 1 {
				t.Errorf("%d writes: %s", r.written(), now)
			}
		})
	}
}

// TestGoneBeforePodsAreSeen: what the last boot left is undone before the agent has seen its pod, which has
// a status of it.
func TestGoneBeforePodsAreSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		seen := make(chan struct{})
		r.memory = &Memory{Load: func() []Remembered { return nil }, Save: func([]Remembered) {}, After: []<-chan struct{}{seen}}
		r.anew()
		r.lag(true)
		s := dead(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		status, _ := json.Marshal(statusOf(s, "10.0.0.2"))
		r.set("a", func(p *pod) { *p = pod{uid: "uid-a", annotation: string(status)} })
		nobody := dead(sandbox("c2", "b", "uid-b", "10.0.0.3/24"))
		r.put(s)
		r.put(nobody)
		defer r.run()()
		r.pass(time.Minute)
		r.drop(s)
		r.drop(nobody)
		r.pass(time.Minute)
		r.lag(false)
		close(seen)
		r.pass(time.Minute)
		r.want("a", 1)
		r.pass(time.Minute)
		if len(r.state) != 0 {
			t.Errorf("kept %v", r.state)
		}
	})
}

// TestMemoryThatCannotBeWritten: it is tried again, also when nothing changes any more. The agent may be killed.
func TestMemoryThatCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var kept []Remembered
		var room atomic.Bool
		r.memory = &Memory{Load: func() []Remembered { return nil }, Save: func(all []Remembered) {
			if room.Load() {
				kept = all
			}
		}}
		r.anew()
		defer r.run()()
		r.pod("a")
		r.put(finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24")))
		r.pass(time.Minute)
		room.Store(true)
		r.pass(2 * resyncEvery)
		if len(kept) != 1 {
			t.Errorf("kept %+v", kept)
		}
	})
}
