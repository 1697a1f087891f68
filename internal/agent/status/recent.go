// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package status

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
)

// This file keeps the last minute's call statistics and the latest errors, for weft top.
//
// Both are bounded and live only in memory. Recording takes only a short lock. A repeated error is
// counted instead of appended, so it does not push out the others.

// Window is the period that call statistics cover.
const Window = time.Minute

// Limits. Names beyond maxNames are counted under otherName.
const (
	maxSamples  = 2048 // per name
	maxNames    = 64
	maxFailures = 32
	maxText     = 512
	otherName   = "other"
)

// Recent holds recent calls and errors. It is safe for concurrent use.
type Recent struct {
	now func() time.Time

	mu       sync.Mutex
	calls    map[string]*calls
	failures []debug.LastFault // the newest last
}

// calls holds the samples of one name.
type calls struct {
	total, failed uint64
	samples       []sample // a ring buffer once full, with the oldest at next
	next          int
}

type sample struct {
	at     time.Time
	took   time.Duration
	failed bool
}

// NewRecent returns a Recent that uses the given clock.
func NewRecent(now func() time.Time) *Recent { return &Recent{now: now, calls: map[string]*calls{}} }

// Call records a call that has just finished.
func (r *Recent) Call(name string, took time.Duration, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.calls[name]
	if c == nil && len(r.calls) >= maxNames {
		name = otherName
		c = r.calls[name]
	}
	if c == nil {
		c = &calls{}
		r.calls[name] = c
	}
	c.total++
	if failed {
		c.failed++
	}
	s := sample{r.now(), took, failed}
	if len(c.samples) < maxSamples {
		c.samples = append(c.samples, s)
		return
	}
	c.samples[c.next] = s
	c.next = (c.next + 1) % maxSamples
}

// Calls returns the statistics of all names, sorted.
func (r *Recent) Calls() []debug.Calls {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	all := make([]debug.Calls, 0, len(r.calls))
	for name, c := range r.calls {
		all = append(all, c.sum(name, now))
	}
	slices.SortFunc(all, func(a, b debug.Calls) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (c *calls) sum(name string, now time.Time) debug.Calls {
	out := debug.Calls{Name: name, Total: c.total, TotalFailed: c.failed, Seconds: Window.Seconds()}
	if len(c.samples) == maxSamples { // older samples were overwritten
		out.Seconds = min(Window, now.Sub(c.samples[c.next].at)).Seconds()
	}
	var took []time.Duration
	for _, s := range c.samples {
		if now.Sub(s.at) > Window {
			continue
		}
		took = append(took, s.took)
		if s.failed {
			out.Failed++
		}
	}
	out.Count = len(took)
	if out.Count == 0 {
		return out
	}
	slices.Sort(took)
	rank := func(percent int) float64 { return took[(len(took)*percent+99)/100-1].Seconds() }
	out.P50 = rank(50)
	out.P99 = rank(99)
	out.Max = rank(100)
	return out
}

// Fail records an error, shortened to one line.
func (r *Recent) Fail(part, pod, text string, detail cause.Detail) {
	text = cnierr.Bound(strings.Join(strings.Fields(text), " "), maxText)
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	f := debug.LastFault{At: now, First: now, Count: 1, Part: part, Pod: pod, Text: text, Detail: detail}
	if i := slices.IndexFunc(r.failures, func(o debug.LastFault) bool { return o.Part == part && o.Pod == pod && o.Text == text }); i >= 0 {
		f.First = r.failures[i].First
		f.Count = r.failures[i].Count + 1
		r.failures = slices.Delete(r.failures, i, i+1)
	}
	if len(r.failures) == maxFailures {
		r.failures = slices.Delete(r.failures, 0, 1)
	}
	r.failures = append(r.failures, f)
}

// Failures returns the recorded errors, newest first.
func (r *Recent) Failures() []debug.LastFault {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(r.failures)
	slices.Reverse(all)
	return all
}
