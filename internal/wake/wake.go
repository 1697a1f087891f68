// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package wake decides when a loop runs again: after a signal, a pause or a backoff.
//
// Signals raised before an iteration cause one iteration. A signal raised during an iteration causes
// another.
package wake

import (
	"context"
	"time"
)

// Signal holds at most one pending wakeup.
type Signal chan struct{}

// New returns a Signal with no pending wakeup.
func New() Signal { return make(Signal, 1) }

// Raise requests a wakeup. It never blocks.
func (s Signal) Raise() {
	select {
	case s <- struct{}{}:
	default: // one is already pending
	}
}

// Clear drops a pending wakeup.
func (s Signal) Clear() {
	select {
	case <-s:
	default:
	}
}

// Await waits for a wakeup or for interval, then for quiet, to batch related changes. It returns false
// if ctx ended.
func (s Signal) Await(ctx context.Context, interval, quiet time.Duration) bool {
	if !wait(ctx, s, interval) || !wait(ctx, nil, quiet) {
		return false
	}
	s.Clear()
	return true
}

// Pause sleeps for d. It returns false if ctx ended.
func Pause(ctx context.Context, d time.Duration) bool { return wait(ctx, nil, d) }

func wait(ctx context.Context, s Signal, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-s:
	case <-timer.C:
	}
	return ctx.Err() == nil
}
