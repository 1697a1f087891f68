// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"slices"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam"
)

// admit returns the holders that stay if the assignment joins l. It returns ErrInUse if the assignment may not.
func (a *Allocator) admit(ctx context.Context, s *assignment, l *Lease) ([]Holder, error) {
	if !sameClaim(l.Spec.Claim, s.claim) {
		return nil, inUse(s, l, l.Spec.Holders)
	}
	// A restarted sandbox need not wait until Run has released its predecessor.
	others := slices.DeleteFunc(slices.Clone(l.Spec.Holders), func(h Holder) bool { return a.yields(h, s, addressOf(l.Name)) })
	var ok bool
	var err error
	switch {
	case len(others) == 0:
		return nil, nil
	case s.claim != nil:
		ok, err = a.migrating(ctx, s, others)
	case s.from.Outside && shared(l) && s.unleased:
		ok = true // the duplicate exists already; the address must stay leased until its last user is gone
	case s.from.Outside && shared(l):
		return others, a.admitOutside(ctx, s, l, others)
	case s.request.VM && shared(l):
		ok, err = a.migrating(ctx, s, others)
	}
	if err == nil && !ok {
		err = inUse(s, l, others)
	}
	return others, err
}

// admitOutside returns ErrInUse if another workload has the address on the assignment's segment.
func (a *Allocator) admitOutside(ctx context.Context, s *assignment, l *Lease, others []Holder) error {
	rivals := slices.DeleteFunc(slices.Clone(others), func(h Holder) bool { return a.separate(s, l, h) })
	if len(rivals) == 0 {
		return nil
	}
	if ok, err := a.sameWorkload(ctx, s, rivals); ok || err != nil {
		return err
	}
	return inUse(s, l, rivals)
}

// separate reports whether a holder has the address on another segment than the assignment, and outside
// the ranges of its own network too. An unknown network may be anywhere.
func (a *Allocator) separate(s *assignment, l *Lease, h Holder) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	ours, theirs := a.networks[s.request.Network], a.networks[l.NetworkOf(h)]
	return ours.Segment != "" && theirs.Segment != "" && ours.Segment != theirs.Segment &&
		!slices.ContainsFunc(theirs.Ranges, func(r ipam.Range) bool { return r.Contains(addressOf(l.Name)) })
}

// sameClaim ignores the UID, which a restore from backup changes.
func sameClaim(x, y *Reference) bool {
	if x == nil || y == nil {
		return x == y
	}
	return x.Namespace == y.Namespace && x.Name == y.Name
}

// shared reports whether the address is a VM's or Weft did not choose it, so that a lease without a claim
// can have several holders. The admission policy makes the same test.
func shared(l *Lease) bool {
	_, labelled := l.Labels[v1alpha1.SharedLabel]
	return labelled || !slices.ContainsFunc(l.Spec.Holders, func(h Holder) bool { return h.Token != "" })
}

// migrating reports whether the assignment's pod and the other holders are different pods of one VMI.
func (a *Allocator) migrating(ctx context.Context, s *assignment, others []Holder) (bool, error) {
	if slices.ContainsFunc(others, func(h Holder) bool { return h.Pod == s.holder.Pod }) {
		return false, nil
	}
	own, err := findPod(ctx, a.cfg.Store, s.holder.Pod)
	if err != nil || own.Controller.Kind != vmiKind {
		return false, err
	}
	return a.anyPod(ctx, s, others, func(p Pod) bool { return p.Controller.UID == own.Controller.UID })
}

// sameWorkload reports whether the assignment's pod is another holder, or belongs to the workload of one. A
// rolling update starts the new pod before it stops the old one.
func (a *Allocator) sameWorkload(ctx context.Context, s *assignment, others []Holder) (bool, error) {
	if slices.ContainsFunc(others, func(h Holder) bool { return h.Pod == s.holder.Pod }) {
		return true, nil
	}
	own, err := findPod(ctx, a.cfg.Store, s.holder.Pod)
	if err != nil || own.Workload == "" {
		return false, err
	}
	return a.anyPod(ctx, s, others, func(p Pod) bool { return p.Workload == own.Workload })
}

// anyPod reports whether a holder's pod is in the assignment's namespace and matches. One is enough, because
// the holders passed the same check with each other, and some of their pods may already be deleted.
func (a *Allocator) anyPod(ctx context.Context, s *assignment, holders []Holder, matches func(Pod) bool) (bool, error) {
	for _, h := range holders {
		if h.Pod.Namespace != s.holder.Pod.Namespace {
			continue
		}
		p, err := findPod(ctx, a.cfg.Store, h.Pod)
		if err != nil || matches(p) {
			return err == nil, err
		}
	}
	return false, nil
}
