// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// spaceList holds the spaces, other than the current one, in which a network has leases.
type spaceList struct {
	current string
	asked   time.Time
	loaded  chan struct{}
	others  []string
	err     error
}

// validFor reports whether the list can be reused for a network whose space is current. An empty list does not
// expire, because only an edit adds a space. The caller holds Allocator.mu.
func (list *spaceList) validFor(current string, now time.Time) bool {
	if list == nil || list.current != current || list.err != nil {
		return false
	}
	return len(list.others) == 0 || now.Sub(list.asked) <= memoryTime
}

// otherSpaces returns the earlier spaces in which a request's network still has leases. Concurrent calls
// share one request to the store.
func (a *Allocator) otherSpaces(ctx context.Context, r *ipam.Request) ([]string, error) {
	for {
		a.mu.Lock()
		list := a.spaces[r.Network]
		if !list.validFor(r.Space, a.sched.now()) {
			list = &spaceList{current: r.Space, asked: a.sched.now(), loaded: make(chan struct{})}
			a.spaces[r.Network] = list
			a.mu.Unlock()
			others, err := a.cfg.Store.Spaces(ctx, r.Network, r.Space)
			a.mu.Lock()
			list.others, list.err = others, err
			a.mu.Unlock()
			close(list.loaded)
			return others, err
		}
		a.mu.Unlock()
		if !a.sched.await(ctx, list.loaded) {
			return nil, fmt.Errorf("list addressleases: %w", ctx.Err())
		}
		if list.err == nil {
			return list.others, nil
		}
	}
}

// neighbourSpaces returns the other spaces in which the networks of a request's segment lease addr's
// subnet. Networks that each have their own network_name, and did not share one lately, are meant to be
// separate: the same link name can lead to different segments on different nodes.
func (a *Allocator) neighbourSpaces(r *ipam.Request, addr netip.Addr) (spaces []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	recent := func(n watchedNetwork) []string {
		if a.sched.now().Sub(n.edited) < memoryTime {
			return []string{n.Space, n.former}
		}
		return []string{n.Space}
	}
	own := a.networks[r.Network]
	related := func(space string) bool { return space == "" || r.Space == "" || slices.Contains(recent(own), space) }
	for _, n := range a.networks {
		neighbour := n.Name != own.Name && n.Segment != "" && n.Segment == own.Segment
		if neighbour && slices.ContainsFunc(recent(n), related) && inSubnets(n.Ranges, addr) {
			spaces = append(spaces, recent(n)...)
		}
	}
	return spaces
}

// checkOtherSpaces returns ErrInUse if the assignment's network leased addr to someone else under an earlier
// network_name, which protects the pods of a node whose agent has not seen the edit. An address that is
// being picked must be free on the other networks of its segment too.
func (a *Allocator) checkOtherSpaces(ctx context.Context, asg *assignment, addr netip.Addr) error {
	spaces, err := a.otherSpaces(ctx, asg.request)
	if err != nil {
		return err
	}
	if asg.picking {
		spaces = slices.Concat(spaces, a.neighbourSpaces(asg.request, addr))
	}
	return a.checkSpaces(ctx, asg, addr, spaces)
}

func (a *Allocator) checkSpaces(ctx context.Context, asg *assignment, addr netip.Addr, spaces []string) error {
	for _, space := range slices.Compact(slices.Sorted(slices.Values(spaces))) {
		if space == asg.request.Space {
			continue
		}
		err := a.checkSpace(ctx, asg, addr, space)
		if err != nil && !errors.Is(err, ErrMissing) {
			return err
		}
	}
	return nil
}

// checkSpace returns ErrInUse if the lease of addr in another space conflicts with the assignment, and
// ErrMissing if there is no such lease.
func (a *Allocator) checkSpace(ctx context.Context, asg *assignment, addr netip.Addr, space string) error {
	l, err := a.cfg.Store.Get(ctx, Name(space, addr))
	if err != nil {
		return err
	}
	if l.Spec.Network == asg.request.Network {
		_, err := a.admit(ctx, asg, l)
		return err
	}
	if _, apart := a.apart(asg.request.Network, l.Spec.Network); asg.picking && !apart {
		return ErrInUse
	}
	return nil
}
