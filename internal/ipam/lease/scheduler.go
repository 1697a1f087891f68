// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weftnet/weft/internal/wake"
)

// maxParallel limits the goroutines of one call.
const maxParallel = 32

// scheduler is the only source of time, randomness and concurrency in this package. The simulation
// replaces it, so that a seed determines a whole run.
type scheduler interface {
	now() time.Time
	// random returns a number below n.
	random(n uint64) uint64
	// each calls f for 0 to n-1 concurrently and returns the error of each call.
	each(n int, f func(i int) error) []error
	// await and pause return false if ctx ended.
	await(ctx context.Context, done <-chan struct{}) bool
	pause(ctx context.Context, d time.Duration) bool
}

// jitter returns a random duration below limit.
func jitter(s scheduler, limit time.Duration) time.Duration {
	return time.Duration(s.random(uint64(limit)))
}

type goroutines struct{}

func (goroutines) now() time.Time { return time.Now() }

func (goroutines) random(n uint64) uint64 { return rand.Uint64N(n) }

func (goroutines) each(n int, f func(int) error) []error {
	if n == 1 {
		return []error{f(0)}
	}
	errs := make([]error, n)
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for i := range n {
		g.Go(func() error { errs[i] = f(i); return nil })
	}
	_ = g.Wait() // the errors are in errs
	return errs
}

func (goroutines) await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (goroutines) pause(ctx context.Context, d time.Duration) bool { return wake.Pause(ctx, d) }
