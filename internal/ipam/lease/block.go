// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

const (
	blockTTL = 5 * time.Second
	// After a list failed, no other starts for a time that doubles between these limits.
	minListPause = time.Second
	maxListPause = 30 * time.Second
)

// place is an address in a space.
type place struct {
	space string
	addr  netip.Addr
}

func (pl place) block() place { return place{pl.space, blockOf(pl.addr).Addr()} }

// block is the result of one list, updated with this node's later writes.
type block struct {
	serial  uint64               // a list that started later has a higher one
	loaded  chan struct{}        // closed when the list ends
	expires time.Time            // zero while loading, and after a failure
	version string               // of the store
	listed  [1 << blockBits]bool // what the list showed
	taken   [1 << blockBits]bool // the same, with this node's later writes
}

func offset(addr netip.Addr) int {
	raw := addr.As16()
	return (int(raw[14])<<8 | int(raw[15])) % (1 << blockBits)
}

func (b *block) has(offset int) bool { return b != nil && b.taken[offset] }

// complete reports whether the list has succeeded.
func (b *block) complete() bool { return b != nil && !b.expires.IsZero() }

// listFailure is the result of the last list, if that failed.
type listFailure struct {
	err   error
	until time.Time
	pause wake.Backoff
}

// load returns the block that starts at an address. It lists the block again unless the last list has a
// serial above after. Concurrent searches share one request.
func (p *picker) load(ctx context.Context, at place, after uint64) (*block, error) {
	for {
		p.mu.Lock()
		b := p.blocks[at]
		tooOld := b.complete() && b.serial <= after
		if b == nil || tooOld {
			if failure := p.failure; p.sched.now().Before(failure.until) {
				p.mu.Unlock()
				return nil, fmt.Errorf("waiting after a failed list: %w", failure.err)
			}
			p.lists++
			b = &block{serial: p.lists, loaded: make(chan struct{})}
			p.blocks[at] = b
			p.mu.Unlock()
			return b, p.list(ctx, at, b)
		}
		p.mu.Unlock()
		if !p.sched.await(ctx, b.loaded) {
			return nil, fmt.Errorf("list addressleases: %w", ctx.Err())
		}
		// Another search's list may have failed, or have started too early for this one. The next round replaces it.
		if b.complete() && b.serial > after {
			return b, nil
		}
	}
}

func (p *picker) list(ctx context.Context, at place, b *block) error {
	addrs, version, err := p.store.Block(ctx, at.space, at.addr)
	p.mu.Lock()
	defer p.mu.Unlock()
	defer close(b.loaded)
	now := p.sched.now()
	if err != nil {
		delete(p.blocks, at)
		// A caller that gave up says nothing about the server, and concurrent failures count once.
		if failure := &p.failure; !errors.Is(ctx.Err(), context.Canceled) && !now.Before(failure.until) {
			failure.pause.Min, failure.pause.Max = minListPause, maxListPause
			failure.err = err
			failure.until = now.Add(failure.pause.Next())
		}
		return err
	}
	for _, addr := range addrs {
		if blockOf(at.addr).Contains(addr) {
			b.listed[offset(addr)] = true
			b.taken[offset(addr)] = true
		}
	}
	b.version = version
	b.expires = now.Add(blockTTL)
	p.failure = listFailure{}
	return nil
}
