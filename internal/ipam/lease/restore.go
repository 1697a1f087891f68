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
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// list reads the node's leases, makes their checks due and creates those that are missing.
func (a *Allocator) list(ctx context.Context) error {
	uses := a.readUses(ctx) // before the list, which must then contain all of them
	leases, err := a.cfg.Store.List(ctx, a.cfg.Node)
	if err != nil {
		return err
	}
	var listed []*hold
	for _, l := range leases {
		for _, h := range l.Spec.Holders {
			if h.Node == a.cfg.Node {
				listed = append(listed, a.remember(l, h))
			}
		}
	}
	a.recheck("")
	a.mu.Lock()
	a.listed = true
	a.forgetNetworks()
	a.mu.Unlock()
	return errors.Join(a.upgradeVMs(ctx, uses), a.restoreMissing(ctx, uses, listed))
}

// protect leases the addresses that an edit of their network has left without a lease. It needs no list.
func (a *Allocator) protect(ctx context.Context) error {
	uses := a.readUses(ctx)
	return a.restoreMissing(ctx, uses, a.holds(func(*hold) bool { return true }))
}

// readUses returns the addresses in the node's records that must have a lease, in their networks'
// current spaces. It notes all of them for checkOwn.
func (a *Allocator) readUses(ctx context.Context) []Use {
	var uses []Use
	if a.cfg.InUse != nil {
		var err error
		if uses, err = a.cfg.InUse(); err != nil {
			a.cfg.Log.WarnContext(ctx, "cannot read some journal records, so missing leases of their addresses are not recreated", "error", err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.recordedUsers = map[netip.Addr][]user{}
	var needed []Use
	for _, u := range uses {
		r := &u.Request
		if len(r.Tokens) == 0 || len(r.Tokens) != len(u.Result.Addresses) {
			continue
		}
		r.Space = a.currentSpace(r)
		wanted := !u.Unleased || a.networks[r.Network].adopts(u.Result.Addresses[0].Address.Addr())
		for i, got := range u.Result.Addresses {
			addr := got.Address.Addr()
			a.recordedUsers[addr] = append(a.recordedUsers[addr], user{a.holder("", u.Owner, r, i), r.Network, r.Space, wanted})
		}
		if wanted {
			needed = append(needed, u)
		}
	}
	return needed
}

// adopts reports whether a running pod's address needs a lease, although it was given out without one.
func (n watchedNetwork) adopts(addr netip.Addr) bool {
	return n.Type == ipam.Type && !slices.ContainsFunc(n.Static, func(s ipam.Address) bool { return s.Address.Addr() == addr })
}

// user is an interface of this node that had an address when the records were last read.
type user struct {
	holder         Holder
	network, space string
	leased         bool // the address belongs in space
}

// checkOwn returns an error if an interface of this node has addr: ErrExists if the address has its
// lease, and otherwise ErrInUse. Other leases may be missing too, so the node then lists them.
func (a *Allocator) checkOwn(ctx context.Context, s *assignment, addr netip.Addr) error {
	name := Name(s.request.Space, addr)
	var holders []Holder
	for _, h := range a.holds(func(h *hold) bool { return h.name == name }) {
		holders = append(holders, h.holder)
	}
	a.mu.Lock()
	for _, u := range a.recordedUsers[addr] {
		if u.network == s.request.Network || u.leased && u.space == s.request.Space {
			u.holder.Journal = s.holder.Journal
			holders = append(holders, u.holder)
		}
	}
	a.mu.Unlock()
	if holders = slices.DeleteFunc(holders, func(h Holder) bool { return a.yields(h, s, addr) }); len(holders) == 0 {
		return nil
	}
	if _, err := a.cfg.Store.Get(ctx, name); !errors.Is(err, ErrMissing) {
		return cmp.Or(err, ErrExists)
	}
	a.mu.Lock()
	a.listWithin(time.Second)
	a.mu.Unlock()
	return fmt.Errorf("%w: another interface on node %s has %s; its lease is being recreated", ErrInUse, a.cfg.Node, addr)
}

// restoreMissing restores the uses that lack a hold for one of their addresses.
func (a *Allocator) restoreMissing(ctx context.Context, uses []Use, holds []*hold) error {
	type entry struct{ name, token string }
	present := map[entry]bool{}
	for _, h := range holds {
		present[entry{h.name, h.holder.Token}] = true
	}
	lost := slices.DeleteFunc(uses, func(u Use) bool {
		return slices.EqualFunc(u.Request.Tokens, u.Result.Addresses, func(token string, got ipam.Address) bool {
			return present[entry{Name(u.Request.Space, got.Address.Addr()), token}]
		})
	})
	return cmp.Or(a.sched.each(len(lost), func(i int) error { return a.restore(ctx, lost[i]) })...)
}

// restore creates the leases of a running interface, or reports that it has a duplicate address.
func (a *Allocator) restore(ctx context.Context, u Use) error {
	if !a.live(u) {
		return nil
	}
	err := a.verify(ctx, u, true)
	if !a.live(u) {
		return nil
	}
	if err == nil {
		a.cfg.Log.WarnContext(ctx, "created the missing lease of an address in use", "pod", u.Pod.String(), "interface", u.Request.Interface)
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
	state, err := a.cfg.Check(a.holder("", u.Owner, &u.Request, 0), u.Result.Addresses[0].Address.Addr())
	return err == nil && state == ipam.TokenLive
}

// Verify ensures that an answered request still has its leases, and recreates those that are missing.
// The error wraps ErrInUse if another interface has one of the addresses.
func (a *Allocator) Verify(ctx context.Context, u Use) error {
	requests, edited, err := a.awaitEdits(ctx, []ipam.Request{u.Request})
	if err != nil {
		return err
	}
	u.Request = requests[0]
	return cmp.Or(a.verify(ctx, u, false), a.checkEdits(requests, edited))
}

func (a *Allocator) verify(ctx context.Context, u Use, running bool) error {
	r := &u.Request
	if err := validate(u.Owner, []ipam.Request{*r}); err != nil {
		return err
	}
	if len(u.Result.Addresses) != len(r.Ranges) {
		return fmt.Errorf("%w: cannot verify the leases of network %s: the record has %d ranges but %d addresses, and needs one address per range", ErrInvalid, r.Network, len(r.Ranges), len(u.Result.Addresses))
	}
	journal, err := a.journal()
	if err != nil {
		return err
	}
	claim, err := a.claimOf(ctx, u)
	if err != nil {
		return err
	}
	defer a.recheck(u.Record)
	assignments := a.assignments(journal, u.Owner, r)
	return errors.Join(a.sched.each(len(assignments), func(i int) error {
		s, addr := assignments[i], u.Result.Addresses[i].Address.Addr()
		s.from.Requested, s.running, s.unleased = addr, running, u.Unleased
		if slices.Contains(claim.addresses(), addr) && !s.from.Outside {
			s.claim = claim.reference()
		}
		if err := a.join(ctx, s, addr); err != nil {
			return fmt.Errorf("verify the address of %s on network %s: %w", r.Interface, r.Network, err)
		}
		return nil
	})...)
}

// claimOf returns the claim that keeps the addresses of an answered request, or the zero Claim.
func (a *Allocator) claimOf(ctx context.Context, u Use) (Claim, error) {
	r := &u.Request
	if r.Claim == "" && !wantsSticky(u.Pod, r) {
		return Claim{}, nil
	}
	keeps := func(c Claim) bool {
		return slices.ContainsFunc(u.Result.Addresses, func(got ipam.Address) bool { return slices.Contains(c.addresses(), got.Address.Addr()) })
	}
	c, err := a.cfg.Store.Claim(ctx, u.Pod.Namespace, cmp.Or(r.Claim, stickyName(u.Pod.Name, r.Interface)))
	switch {
	case err != nil && !errors.Is(err, ErrMissing):
		return Claim{}, err
	case r.Claim != "" || c.Spec.Network == r.CNIName && keeps(c):
		return c, nil
	}
	m := claimMatcher{pod: u.Pod}
	if r.VM {
		p, err := findPod(ctx, a.cfg.Store, u.Pod)
		if err != nil {
			return Claim{}, err
		}
		m.pod.Name = p.Controller.Name
	}
	all, err := a.cfg.Store.Claims(ctx, u.Pod.Namespace)
	if i := slices.IndexFunc(all, func(c Claim) bool { return m.belongs(c, r, false) && keeps(c) }); i >= 0 {
		return all[i], nil
	}
	return Claim{}, err
}
