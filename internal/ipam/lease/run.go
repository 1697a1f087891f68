// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// restoreDelay batches the events that call for restoreAll.
	restoreDelay = 250 * time.Millisecond
	never        = 100 * 365 * 24 * time.Hour
	flushTimeout = 3 * time.Second
)

// Run releases unused addresses and recreates lost leases until ctx ends, and releases once more after
// that. The caller watches the node's leases and passes each change to Observe.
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
	a.restoreIfDue(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	next := a.restoreAt
	for _, h := range a.held {
		if !h.due.IsZero() && h.due.Before(next) {
			next = h.due
		}
	}
	return next
}

// restoreIn schedules restoreAll, unless it is due earlier. The caller holds mu.
func (a *Allocator) restoreIn(d time.Duration) {
	if at := a.sched.now().Add(d); at.Before(a.restoreAt) {
		a.restoreAt = at
		a.wake.Raise()
	}
}

// restoreIfDue runs restoreAll, and schedules the retry after an error. A retry starts with a list, so
// that a server that still fails gets one request and not one per lease.
func (a *Allocator) restoreIfDue(ctx context.Context) {
	due, relist := a.beginRestore()
	if !due {
		return
	}
	err := a.restoreAll(ctx, relist)
	if err != nil && !errors.Is(err, ErrInUse) && ctx.Err() == nil {
		a.cfg.Log.WarnContext(ctx, "cannot reconcile this node's address leases; retrying", "error", err)
	}
	a.endRestore(err)
}

// beginRestore takes the scheduled restoreAll, if it is due.
func (a *Allocator) beginRestore() (due, relist bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	if now.Before(a.restoreAt) {
		return false, false
	}
	relist = a.relist
	a.relist = false
	a.restoreAt = now.Add(never)
	return true, relist
}

// endRestore schedules the retry after an error.
func (a *Allocator) endRestore(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.backoff = 0
		return
	}
	backoff := wake.Backoff{Min: time.Second, Max: time.Minute, Last: a.backoff}
	if e, ok := errors.AsType[*rest.Error](err); ok && (e.Status == nil && !e.TimedOut || rest.Code(err) == http.StatusNotFound) {
		backoff.Max = 2 * releaseRetry // retries cost little while the server is unreachable or lacks the CRD
	}
	a.backoff = backoff.Next()
	a.relist = true
	a.restoreIn(a.backoff - a.jitter(a.backoff/2))
}

// Reconnected makes Run list the node's leases soon. Call it when Observe may have missed a change.
func (a *Allocator) Reconnected() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.relist = true
	a.restoreIn(time.Second - a.jitter(time.Second/2))
}

// Resync lists the node's leases, recreates lost ones and releases unused ones. It is for callers that
// do not use Run.
func (a *Allocator) Resync(ctx context.Context) error {
	err := a.restoreAll(ctx, true)
	a.recheck("")
	return cmp.Or(err, a.release(ctx))
}
