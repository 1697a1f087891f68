// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
)

// list reads the node's leases, makes their checks due and recreates those that are missing.
func (a *Allocator) list(ctx context.Context) error {
	var uses []Use
	if a.cfg.InUse != nil { // before the list, which must then contain all of them
		var err error
		if uses, err = a.cfg.InUse(); err != nil {
			a.cfg.Log.WarnContext(ctx, "cannot read some journal records, so missing leases of their addresses are not recreated", "error", err)
		}
	}
	leases, err := a.cfg.Store.List(ctx, a.cfg.Node)
	if err != nil {
		return err
	}
	listed := map[string][]netip.Addr{} // by token
	for _, l := range leases {
		for _, h := range l.Spec.Holders {
			if h.Node == a.cfg.Node {
				listed[h.Token] = append(listed[h.Token], a.remember(l, h).addr)
			}
		}
	}
	a.Changed("")
	lost := slices.DeleteFunc(slices.Clone(uses), func(u Use) bool {
		return slices.EqualFunc(u.Request.Tokens, u.Result.Addresses, func(token string, got ipam.Address) bool {
			return slices.Contains(listed[token], got.Address.Addr())
		})
	})
	return cmp.Or(a.sched.each(len(lost), func(i int) error { return a.restore(ctx, lost[i]) })...)
}

// restore recreates the leases of an interface, or reports that it has a duplicate address.
func (a *Allocator) restore(ctx context.Context, u Use) error {
	if !a.live(u) {
		return nil
	}
	err := a.Verify(ctx, u)
	if !a.live(u) {
		return nil
	}
	if err == nil {
		a.cfg.Log.WarnContext(ctx, "recreated the missing lease of an address in use", "pod", u.Pod.String(), "interface", u.Request.Interface)
	}
	if !errors.Is(err, ErrInUse) {
		return err
	}
	a.mu.Lock()
	a.stats.Conflicts++
	a.mu.Unlock()
	a.cfg.Log.ErrorContext(ctx, "a pod's address is leased to another interface; delete this pod to end the conflict", "pod", u.Pod.String(), "error", err)
	if a.cfg.Conflict != nil {
		a.cfg.Conflict(u, err)
	}
	return nil
}

// live reports whether the record still has a use. A successor may have replaced its holder otherwise.
func (a *Allocator) live(u Use) bool {
	if len(u.Request.Tokens) == 0 || len(u.Result.Addresses) == 0 {
		return false
	}
	state, err := a.cfg.Check(a.holder("", u.Owner, &u.Request, 0), u.Result.Addresses[0].Address.Addr())
	return err == nil && state == ipam.TokenLive
}

// Verify ensures that an answered request still has its leases, and recreates those that are missing.
// The error wraps ErrInUse if another interface has one of the addresses.
func (a *Allocator) Verify(ctx context.Context, u Use) error {
	r := &u.Request
	if err := validate(u.Owner, []ipam.Request{*r}); err != nil {
		return err
	}
	if len(u.Result.Addresses) != len(r.Ranges) {
		return fmt.Errorf("%w: network %s has %d ranges and %d addresses", ErrInvalid, r.Network, len(r.Ranges), len(u.Result.Addresses))
	}
	journal, err := a.journal()
	if err != nil {
		return err
	}
	var claim Claim
	if name := claimName(u.Pod, r); name != "" {
		if claim, err = a.cfg.Store.Claim(ctx, u.Pod.Namespace, name); err != nil && !errors.Is(err, ErrMissing) {
			return err
		}
	}
	defer a.Changed(u.Record)
	slots := a.slots(journal, u.Owner, r)
	return errors.Join(a.sched.each(len(slots), func(i int) error {
		s, addr := slots[i], u.Result.Addresses[i].Address.Addr()
		s.from.Requested = addr
		if slices.Contains(claim.addresses(), addr) {
			s.claim = claim.reference()
		}
		if err := a.join(ctx, s, addr); err != nil {
			return fmt.Errorf("verify the address of %s on network %s: %w", r.Interface, r.Network, err)
		}
		return nil
	})...)
}
