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

const (
	// A conflict is reported once it has lasted conflictGrace, because a stale holder's agent removes it
	// sooner. A stale lease without holders lasts until the operator's next sweep.
	conflictGrace     = 5 * time.Second
	idleConflictGrace = 2 * time.Minute
	conflictInterval  = time.Hour // between reports; the alert WeftAddressConflict relies on it
)

// errSettled means that a lease accounts for an interface without a holder of this node: the interface
// has declined the address and is being removed, or holds it under the node's former name.
var errSettled = errors.New("the lease needs no repair")

// restoreAll leases the addresses in the node's records that have no lease in their network's space.
func (a *Allocator) restoreAll(ctx context.Context, relist bool) error {
	uses := a.readUses(ctx)
	if relist {
		if err := a.list(ctx); err != nil {
			return err
		}
	}
	a.forgetNetworks()
	return errors.Join(a.shareVMs(ctx, uses), a.restoreMissing(ctx, uses))
}

// list does for all of the node's leases what Observe does for one.
func (a *Allocator) list(ctx context.Context) error {
	before := a.holds(func(*hold) bool { return true })
	leases, err := a.cfg.Store.List(ctx, a.cfg.Node)
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, h := range before {
		h.lost = h.lost || !slices.ContainsFunc(leases, func(l *Lease) bool { return l.Name == h.name && slices.Contains(l.Spec.Holders, h.holder) })
	}
	for _, l := range leases {
		a.rememberAll(l)
	}
	return nil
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
	a.recorded = []Use{}
	for _, u := range uses {
		if n := len(u.Request.Tokens); n > 0 && n == len(u.Result.Addresses) {
			u.Request.Space = a.currentSpace(&u.Request)
			a.recorded = append(a.recorded, u)
		}
	}
	return slices.DeleteFunc(slices.Clone(a.recorded), func(u Use) bool { return !a.needsLease(u) })
}

// needsLease is false for an address from another IPAM plugin that its network still uses, and for one
// that the network gives to every pod. The caller holds mu.
func (a *Allocator) needsLease(u Use) bool {
	n := a.networks[u.Request.Network]
	addr := u.Result.Addresses[0].Address.Addr()
	return !u.Unleased || n.Type == ipam.Type && !slices.ContainsFunc(n.Static, func(s ipam.Address) bool { return s.Address.Addr() == addr })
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
	for _, u := range a.recorded {
		i := slices.IndexFunc(u.Result.Addresses, func(got ipam.Address) bool { return got.Address.Addr() == addr })
		if i >= 0 && (u.Request.Network == s.request.Network || u.Request.Space == s.request.Space && a.needsLease(u)) {
			holders = append(holders, a.holder(s.holder.Journal, u.Owner, &u.Request, i))
		}
	}
	a.mu.Unlock()
	holders = slices.DeleteFunc(holders, func(h Holder) bool { return a.yields(h, s, addr) })
	if len(holders) == 0 {
		return nil
	}
	if _, err := a.cfg.Store.Get(ctx, name); !errors.Is(err, ErrMissing) {
		return cmp.Or(err, ErrExists)
	}
	a.Reconnected()
	return fmt.Errorf("%w: another interface on node %s has %s; its lease is being recreated", ErrInUse, a.cfg.Node, addr)
}

// restoreMissing restores the uses that lack a hold for one of their addresses.
func (a *Allocator) restoreMissing(ctx context.Context, uses []Use) error {
	type entry struct{ name, token string }
	present := map[entry]bool{}
	for _, h := range a.holds(func(h *hold) bool { return !h.lost }) {
		present[entry{h.name, h.holder.Token}] = true
	}
	lost := slices.DeleteFunc(uses, func(u Use) bool {
		return slices.EqualFunc(u.Request.Tokens, u.Result.Addresses, func(token string, got ipam.Address) bool {
			return present[entry{Name(u.Request.Space, got.Address.Addr()), token}]
		})
	})
	errs := a.sched.each(len(lost), func(i int) error { return a.restore(ctx, lost[i]) })
	for _, i := range a.lastingConflicts(lost, errs) {
		a.cfg.Log.ErrorContext(ctx, "a pod's address is leased to another interface; delete this pod to end the conflict",
			"pod", lost[i].Pod.String(), "error", errs[i])
		if a.cfg.Conflict != nil {
			a.cfg.Conflict(lost[i], errs[i])
		}
	}
	return cmp.Or(errs...)
}

// restore creates the leases of a running interface.
func (a *Allocator) restore(ctx context.Context, u Use) error {
	if !a.live(u) {
		return nil
	}
	err := a.verify(ctx, u, true)
	if !a.live(u) || errors.Is(err, errSettled) {
		return nil
	}
	if err == nil {
		a.cfg.Log.WarnContext(ctx, "created the missing lease of an address in use", "pod", u.Pod.String(), "interface", u.Request.Interface)
	}
	return err
}

// lastingConflicts takes the result of restoring each use, and returns the indices of those to report.
func (a *Allocator) lastingConflicts(uses []Use, errs []error) (report []int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.sched.now()
	conflicts := map[string]time.Time{}
	for i, u := range uses {
		e, ok := errors.AsType[inUseError](errs[i])
		if !ok {
			continue
		}
		since := cmp.Or(a.conflicts[u.Request.Tokens[0]], now)
		grace := conflictGrace
		if len(e.lease.Spec.Holders) == 0 {
			grace = idleConflictGrace
		}
		if now.Sub(since) >= grace {
			since = now.Add(conflictInterval)
			report = append(report, i)
			a.stats.Conflicts++
		}
		conflicts[u.Request.Tokens[0]] = since
	}
	a.conflicts = conflicts
	return report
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
		return fmt.Errorf("%w: cannot verify the leases of network %s: the record has %d ranges but %d addresses, and needs one address per range",
			ErrInvalid, r.Network, len(r.Ranges), len(u.Result.Addresses))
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
		s := assignments[i]
		addr := u.Result.Addresses[i].Address.Addr()
		s.from.Requested = addr
		s.running = running
		s.unleased = u.Unleased
		if slices.Contains(claim.Addresses(), addr) {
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
		return slices.ContainsFunc(u.Result.Addresses, func(got ipam.Address) bool { return slices.Contains(c.Addresses(), got.Address.Addr()) })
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
