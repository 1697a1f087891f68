// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sort"
	"time"
)

// simClock is a scheduler that runs one coroutine at a time in simulated time.
type simClock struct {
	rng     *rand.Rand
	elapsed time.Duration
	events  []simEvent // the earliest is last
	current *simTask
	tasks   []*simTask
	idle    []*simTask
}

type simEvent struct {
	at time.Duration
	do func()
}

// simTask is a coroutine. It is reused, because growing a new stack costs more than most tasks.
type simTask struct {
	work               func()
	resume, park, stop func()
}

func (c *simClock) now() time.Time         { return time.Unix(1, 0).Add(c.elapsed) }
func (c *simClock) random(n uint64) uint64 { return c.rng.Uint64N(n) }
func (c *simClock) oneIn(n int) bool       { return c.rng.IntN(n) == 0 }

func (c *simClock) upTo(d time.Duration) time.Duration { return time.Duration(c.random(uint64(d))) }

func (c *simClock) after(d time.Duration, do func()) {
	at := c.elapsed + max(d, 0)
	i := sort.Search(len(c.events), func(i int) bool { return c.events[i].at <= at })
	c.events = slices.Insert(c.events, i, simEvent{at, do})
}

// next runs the earliest event, unless it comes after limit.
func (c *simClock) next(limit time.Duration) bool {
	last := len(c.events) - 1
	if last < 0 || c.events[last].at > limit {
		c.elapsed = limit
		return false
	}
	e := c.events[last]
	c.events = c.events[:last]
	c.elapsed = e.at
	e.do()
	return true
}

func (c *simClock) spawn(work func()) {
	if len(c.idle) == 0 {
		t := &simTask{}
		next, stop := iter.Pull(func(yield func(struct{}) bool) {
			t.park = func() { yield(struct{}{}) }
			for ok := true; ok; ok = yield(struct{}{}) {
				t.work()
				c.idle = append(c.idle, t)
			}
		})
		t.resume = func() { c.current = t; next(); c.current = nil }
		t.stop = stop
		c.tasks = append(c.tasks, t)
		c.idle = append(c.idle, t)
	}
	t := c.idle[len(c.idle)-1]
	c.idle = c.idle[:len(c.idle)-1]
	t.work = work
	c.after(0, t.resume)
}

// close lets all tasks finish.
func (c *simClock) close() {
	if c.current != nil {
		return // a task has panicked, and will never finish
	}

	for len(c.idle) < len(c.tasks) {
		c.next(c.elapsed + time.Hour)
	}
	for _, t := range c.tasks {
		t.stop()
	}
}

func (c *simClock) sleep(d time.Duration) {
	c.after(d, c.current.resume)
	c.current.park()
}

func (c *simClock) each(n int, f func(int) error) []error {
	errs := make([]error, n)
	parent := c.current
	left := n
	for i := range n {
		c.spawn(func() {
			errs[i] = f(i)
			left--
			if left == 0 {
				c.after(0, parent.resume)
			}
		})
	}
	if n > 0 {
		parent.park()
	}
	return errs
}

func (c *simClock) await(ctx context.Context, done <-chan struct{}) bool {
	for d := time.Millisecond; ctx.Err() == nil; d *= 2 {
		select {
		case <-done:
			return true
		default:
			c.sleep(d)
		}
	}
	return false
}

func (c *simClock) pause(ctx context.Context, d time.Duration) bool {
	c.sleep(d)
	return ctx.Err() == nil
}
