// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/wake"
)

const (
	tries       = 3       // creates before each list
	randomLimit = 1 << 32 // random picks are among this many of the lowest addresses
	blockTTL    = 5 * time.Second
	// A full range is not searched again for a time that doubles between these limits.
	minFullTime = 5 * time.Second
	maxFullTime = time.Minute
)

// picker chooses addresses to try. Its state only saves requests: the create decides.
type picker struct {
	store Store
	sched scheduler

	mu      sync.Mutex
	blocks  map[place]*block // by first address
	pending map[place]bool   // creates in flight
	full    []*fullRange
	lists   uint64 // started so far
	frees   uint64
}

// place is an address in a space.
type place struct {
	space string
	addr  netip.Addr
}

func (p place) block() place { return place{p.space, blockOf(p.addr).Addr()} }

// block is the result of one list, updated with this node's later writes.
type block struct {
	serial  uint64
	loaded  chan struct{}
	expires time.Time // zero while loading, and after a failure
	taken   [1 << blockBits]bool
}

func offset(addr netip.Addr) int {
	b := addr.As16()
	return (int(b[14])<<8 | int(b[15])) % (1 << blockBits)
}

type fullRange struct {
	space  string
	usable ipam.Set
	until  time.Time
	period wake.Backoff
}

func newPicker(store Store, sched scheduler) *picker {
	return &picker{store: store, sched: sched, blocks: map[place]*block{}, pending: map[place]bool{}}
}

// search is one call of pick. Its methods return ErrExists if every address they tried was taken.
type search struct {
	*picker

	space  string
	usable ipam.Set
	lowest bool
	create func(netip.Addr) error
	missed map[netip.Addr]bool // ends the search even if a list omits a lease
}

// pick calls create until it returns anything but ErrExists, or the range is full.
func (p *picker) pick(ctx context.Context, r *ipam.Request, from ipam.Range, create func(netip.Addr) error) error {
	s := &search{p, r.Space, from.Usable, r.Order == ipam.OrderLowest, create, map[netip.Addr]bool{}}
	errFull := &FullError{Network: r.Network, Space: r.Space, Subnet: from.Subnet}
	p.mu.Lock()
	p.expire()
	i := slices.IndexFunc(p.full, s.sameRange)
	known := i >= 0 && p.sched.now().Before(p.full[i].until)
	lists, frees := p.lists, p.frees
	p.mu.Unlock()
	if known || len(s.usable) == 0 {
		return errFull
	}

	err := s.guess()
	if errors.Is(err, ErrExists) {
		err = s.scan(ctx, 0)
	}
	if errors.Is(err, ErrExists) {
		err = s.scan(ctx, lists) // a list from before this call does not show that the range is full
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if !errors.Is(err, ErrExists) {
		if err == nil { // a failed request says nothing about the range
			p.full = slices.DeleteFunc(p.full, s.sameRange)
		}
		return err
	}
	if p.frees == frees {
		s.rememberFull()
	}
	return errFull
}

// expire drops old blocks and full ranges. The caller holds mu.
func (p *picker) expire() {
	now := p.sched.now()
	maps.DeleteFunc(p.blocks, func(_ place, b *block) bool { return !b.expires.IsZero() && now.After(b.expires) })
	p.full = slices.DeleteFunc(p.full, func(f *fullRange) bool { return now.Sub(f.until) > maxFullTime })
}

func (s *search) sameRange(f *fullRange) bool {
	return f.space == s.space && slices.Equal(f.usable, s.usable)
}

// rememberFull starts the range's next period without searches. The caller holds mu.
func (s *search) rememberFull() {
	now := s.sched.now()
	i := slices.IndexFunc(s.full, s.sameRange)
	if i < 0 {
		s.full = append(s.full, &fullRange{s.space, s.usable, now.Add(minFullTime), wake.Backoff{Max: maxFullTime, Last: minFullTime}})
	} else if f := s.full[i]; !now.Before(f.until) { // concurrent searches count once
		f.until = now.Add(f.period.Next())
	}
}

// freed makes an address that this node released available at once.
func (p *picker) freed(space string, addr netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.frees++
	if b := p.blocks[place{space, addr}.block()]; b != nil {
		b.taken[offset(addr)] = false
	}
	p.full = slices.DeleteFunc(p.full, func(f *fullRange) bool { return f.space == space && f.usable.Contains(addr) })
}

func (s *search) randomAddress() netip.Addr {
	return s.usable.At(s.sched.random(min(s.usable.Size(), randomLimit)))
}

// guess tries random addresses without a list.
func (s *search) guess() error {
	for i := 0; i < tries && !s.lowest; i++ {
		addr := s.randomAddress()
		if _, ok := s.reserve(ipam.Set{{First: addr, Last: addr}}, nil); !ok {
			continue
		}
		if err := s.try(addr); !errors.Is(err, ErrExists) {
			return err
		}
	}
	return ErrExists
}

// scan visits each block once. It reuses lists whose serial is above after.
func (s *search) scan(ctx context.Context, after uint64) error {
	parts := []ipam.Set{s.usable}
	if !s.lowest {
		upper := ipam.Set{{First: blockOf(s.randomAddress()).Addr(), Last: s.usable[len(s.usable)-1].Last}}
		parts = []ipam.Set{s.usable.Intersect(upper), s.usable.Subtract(upper)}
	}
	for _, left := range parts {
		for len(left) > 0 {
			span := ipam.Set{ipam.Span(blockOf(left[0].First))}
			if err := s.scanBlock(ctx, left.Intersect(span), after); !errors.Is(err, ErrExists) {
				return err
			}
			left = left.Subtract(span)
		}
	}
	return ErrExists
}

func (s *search) scanBlock(ctx context.Context, candidates ipam.Set, after uint64) error {
	for {
		b, err := s.load(ctx, place{s.space, candidates[0].First}.block(), after)
		if err != nil {
			return err
		}
		for range tries {
			addr, ok := s.reserve(candidates, b)
			if !ok {
				return ErrExists
			}
			if err := s.try(addr); !errors.Is(err, ErrExists) {
				return err
			}
		}
		after = b.serial
	}
}

// reserve chooses a candidate that seems free and hides it from other searches. The candidates are in
// one block. b, which may be nil, is used unless a newer list of that block is complete.
func (s *search) reserve(candidates ipam.Set, b *block) (netip.Addr, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := s.blocks[place{s.space, candidates[0].First}.block()]
	if latest != nil && !latest.expires.IsZero() {
		b = latest
	}
	limit := 1 << blockBits
	if s.lowest { // spread out after collisions, or all nodes would keep trying the same address
		limit = 1 << min(3*(len(s.missed)/(tries+1)), blockBits)
	}
	var free []netip.Addr
	for _, in := range candidates {
		for addr, i, last := in.First, offset(in.First), offset(in.Last); i <= last && len(free) < limit; addr, i = addr.Next(), i+1 {
			if !b.has(i) && !latest.has(i) && !s.missed[addr] && !s.pending[place{s.space, addr}] {
				free = append(free, addr)
			}
		}
	}
	if len(free) == 0 {
		return netip.Addr{}, false
	}
	addr := free[s.sched.random(uint64(len(free)))]
	s.pending[place{s.space, addr}] = true
	return addr, true
}

func (b *block) has(offset int) bool { return b != nil && b.taken[offset] }

// try creates the lease of a reserved address.
func (s *search) try(addr netip.Addr) error {
	err := s.create(addr)
	s.missed[addr] = true
	s.mu.Lock()
	defer s.mu.Unlock()
	at := place{s.space, addr}
	delete(s.pending, at)
	if b := s.blocks[at.block()]; b != nil && (err == nil || errors.Is(err, ErrExists)) {
		b.taken[offset(addr)] = true
	}
	return err
}

// load returns a list of a block whose serial is above after. Concurrent searches share one request.
func (p *picker) load(ctx context.Context, at place, after uint64) (*block, error) {
	for {
		p.mu.Lock()
		b := p.blocks[at]
		if b == nil || b.serial <= after && !b.expires.IsZero() {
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
		if b.serial > after && !b.expires.IsZero() {
			return b, nil
		}
	}
}

func (p *picker) list(ctx context.Context, at place, b *block) error {
	addrs, err := p.store.Block(ctx, at.space, at.addr)
	p.mu.Lock()
	defer p.mu.Unlock()
	defer close(b.loaded)
	if err != nil {
		delete(p.blocks, at)
		return err
	}
	for _, addr := range addrs {
		if blockOf(at.addr).Contains(addr) {
			b.taken[offset(addr)] = true
		}
	}
	b.expires = p.sched.now().Add(blockTTL)
	return nil
}
