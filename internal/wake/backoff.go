// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package wake

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff computes retry delays that double from Min to Max. It is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	// Jitter is the largest fraction that is randomly added to a delay, or subtracted if it is negative.
	Jitter float64
	// Last is the previous result of Next without jitter. It is zero at the start.
	Last time.Duration
}

// Next returns the delay after one more failure.
func (b *Backoff) Next() time.Duration {
	b.Last = min(max(2*b.Last, b.Min), b.Max)
	return b.jitter(b.Last)
}

// Reset makes the next delay Min.
func (b *Backoff) Reset() { b.Last = 0 }

// Wait sleeps for the next delay. It returns false if ctx ended.
func (b *Backoff) Wait(ctx context.Context) bool { return Pause(ctx, b.Next()) }

// Delay returns delay number n, counting from 0, for callers that count their own failures.
func (b Backoff) Delay(n int) time.Duration {
	d := b.Min
	for ; n > 0 && d < b.Max; n-- {
		d *= 2
	}
	return b.jitter(min(d, b.Max))
}

func (b Backoff) jitter(d time.Duration) time.Duration {
	return d + time.Duration(b.Jitter*rand.Float64()*float64(d))
}
