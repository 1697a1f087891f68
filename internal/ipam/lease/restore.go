// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
)

// errSettled means that a lease is right to lack this node's holder. Either the interface has declined the
// address and is being removed, or it holds the address under the node's former name.
var errSettled = errors.New("the lease needs no repair")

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
	a.recorded = []Use{}
	for _, u := range uses {
		if tokens := len(u.Request.Tokens); tokens > 0 && tokens == len(u.Result.Addresses) {
			u.Request.Space = a.currentSpace(&u.Request)
			a.recorded = append(a.recorded, u)
		}
	}
	return slices.DeleteFunc(slices.Clone(a.recorded), func(u Use) bool { return !a.needsLease(u) })
}

// readUsesOnce serves an allocation that comes before the healer's first run.
func (a *Allocator) readUsesOnce(ctx context.Context) {
	a.mu.Lock()
	starting := a.recorded == nil
	a.mu.Unlock()
	if starting {
		a.readUses(ctx)
	}
}

// needsLease is false for an address from another IPAM plugin that its network still uses, and for one
// that the network gives to every pod. The caller holds mu.
func (a *Allocator) needsLease(u Use) bool {
	if !u.Unleased {
		return true
	}
	n := a.networks[u.Request.Network]
	addr := u.Result.Addresses[0].Address.Addr()
	static := slices.ContainsFunc(n.Static, func(fixed ipam.Address) bool { return fixed.Address.Addr() == addr })
	return n.Type == ipam.Type && !static
}

// checkOwn returns an error if an interface of this node has addr: ErrExists if the address has its
// lease, and otherwise ErrInUse. Other leases may be missing too, so the node then lists them.
func (a *Allocator) checkOwn(ctx context.Context, asg *assignment, addr netip.Addr) error {
	name := Name(asg.request.Space, addr)
	var holders []Holder
	for _, h := range a.holds(func(h *hold) bool { return h.name == name }) {
		holders = append(holders, h.holder)
	}

	a.mu.Lock()
	for _, u := range a.recorded {
		i := slices.IndexFunc(u.Result.Addresses, func(got ipam.Address) bool { return got.Address.Addr() == addr })
		if i < 0 {
			continue
		}
		sameNetwork := u.Request.Network == asg.request.Network
		sameSpace := u.Request.Space == asg.request.Space && a.needsLease(u)
		if sameNetwork || sameSpace {
			holders = append(holders, a.holder(asg.holder.Journal, u.Owner, &u.Request, i))
		}
	}
	a.mu.Unlock()

	// yields reads records from disk, so it runs without the lock.
	holders = slices.DeleteFunc(holders, func(holder Holder) bool { return a.yields(holder, asg, addr) })
	if len(holders) == 0 {
		return nil
	}

	_, err := a.cfg.Store.Get(ctx, name)
	if err == nil {
		return ErrExists
	}
	if !errors.Is(err, ErrMissing) {
		return err
	}
	a.healer.relistIn(restoreDelay)
	return fmt.Errorf("%w: another interface on node %s has %s; its lease is being recreated", ErrInUse, a.cfg.Node, addr)
}

// Verify ensures that an answered request still has its leases, and recreates those that are missing.
// The error wraps ErrInUse if another interface has one of the addresses.
func (a *Allocator) Verify(ctx context.Context, u Use) error {
	requests, edited, err := a.awaitEdits(ctx, []ipam.Request{u.Request})
	if err != nil {
		return err
	}
	u.Request = requests[0]
	if err := a.verify(ctx, u, false); err != nil {
		return err
	}
	return a.checkEdits(requests, edited)
}

// verify joins the lease of each of a use's addresses. running means that the interface has them already.
func (a *Allocator) verify(ctx context.Context, u Use, running bool) error {
	r := &u.Request
	if err := validate(u.Owner, []ipam.Request{*r}); err != nil {
		return err
	}
	if len(u.Result.Addresses) != len(r.Ranges) {
		return fmt.Errorf("%w: cannot verify the leases of network %s: the record has %d ranges but %d addresses, and needs one address per range",
			ErrInvalid, r.Network, len(r.Ranges), len(u.Result.Addresses))
	}

	journal, err := a.journal()
	if err != nil {
		return err
	}
	claim, err := a.claims.claimOf(ctx, u)
	if err != nil {
		return err
	}
	defer a.recheck(u.Record)

	assignments := a.assignments(journal, u.Owner, r)
	errs := a.sched.each(len(assignments), func(i int) error {
		asg := assignments[i]
		addr := u.Result.Addresses[i].Address.Addr()
		asg.from.Requested = addr
		asg.running = running
		asg.unleased = u.Unleased
		if slices.Contains(claim.Addresses(), addr) {
			asg.claim = claim.reference()
		}
		if err := a.claims.rejoin(ctx, asg); err != nil {
			return fmt.Errorf("verify the address of %s on network %s: %w", r.Interface, r.Network, err)
		}
		return nil
	})
	return errors.Join(errs...)
}
