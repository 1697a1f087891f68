// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// settleTime is twice the API server's default request timeout. No write is applied later.
	settleTime     = 2 * time.Minute
	listInterval   = time.Hour
	maxListBackoff = time.Minute
	flushTimeout   = 3 * time.Second
)

// Run releases unused addresses until ctx ends, and once more after that.
func (a *Allocator) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		a.wake.Await(ctx, a.step(ctx).Sub(a.sched.now()), 0)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
	defer cancel()
	a.recheck("")
	if err := a.release(ctx); err != nil {
		a.cfg.Log.WarnContext(ctx, "some addresses stay leased until the agent starts again", "error", err)
	}
	return nil
}

// step does the work that is due and returns the time of the next.
func (a *Allocator) step(ctx context.Context) time.Time {
	_ = a.release(ctx) // it logs and reschedules its failures
	if a.startList() {
		err := a.list(ctx)
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.WarnContext(ctx, "cannot reconcile this node's address leases; retrying", "error", err)
		}
		a.endList(err)
	}
	if a.startProtect() {
		if err := a.protect(ctx); err != nil && ctx.Err() == nil {
			a.cfg.Log.WarnContext(ctx, "cannot lease the addresses of running pods; retrying", "error", err)
			a.endList(err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	next := a.listAt
	if !a.protectAt.IsZero() && a.protectAt.Before(next) {
		next = a.protectAt
	}
	for _, h := range a.held {
		if !h.due.IsZero() && h.due.Before(next) {
			next = h.due
		}
	}
	return next
}

// protectSoon schedules protect. The caller holds mu.
func (a *Allocator) protectSoon() {
	if a.protectAt.IsZero() {
		a.protectAt = a.sched.now().Add(protectDelay)
		a.wake.Raise()
	}
}

// startProtect reports whether protect is due. Until a list has succeeded, the next list does its work.
func (a *Allocator) startProtect() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.protectAt.IsZero() || a.sched.now().Before(a.protectAt) {
		return false
	}
	a.protectAt = time.Time{}
	return a.listed
}

// startList reports whether a list is due, and if so schedules the one after it.
func (a *Allocator) startList() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	if now.Before(a.listAt) {
		return false
	}
	a.listAt = now.Add(listInterval + a.jitter(listInterval/10))
	if now.Before(a.settledAt) {
		a.listAt = a.settledAt.Add(a.jitter(settleTime / 10))
	}
	return true
}

func (a *Allocator) endList(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.listBackoff = 0
		return
	}
	backoff := wake.Backoff{Min: time.Second, Max: maxListBackoff, Last: a.listBackoff}
	if e, ok := errors.AsType[*rest.Error](err); ok && e.Status == nil && !e.TimedOut {
		backoff.Max = 2 * releaseRetry // an unreachable server gets no load from retries
	}
	a.listBackoff = backoff.Next()
	a.listWithin(a.listBackoff)
}

// listWithin schedules a list between d/2 and d from now, unless one comes earlier. The caller holds mu.
func (a *Allocator) listWithin(d time.Duration) {
	if at := a.sched.now().Add(d - a.jitter(d/2)); at.Before(a.listAt) {
		a.listAt = at
		a.wake.Raise()
	}
}

// expectLateWrite schedules two lists after an unanswered write: one in case it was applied, and one for
// when it no longer can be.
func (a *Allocator) expectLateWrite() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settledAt = a.sched.now().Add(settleTime)
	a.listWithin(max(pollInterval, a.listBackoff))
}

// Reconnected makes Run list the node's leases soon. Call it after an API server outage or an import.
func (a *Allocator) Reconnected() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listWithin(time.Second)
}

// Resync lists the node's leases, recreates lost ones and releases unused ones. It is for callers that
// do not use Run.
func (a *Allocator) Resync(ctx context.Context) error {
	return cmp.Or(a.list(ctx), a.release(ctx))
}
