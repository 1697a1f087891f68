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
	if !sameClaim(l.Spec.Claim, s.claim) || foreign(l, a.sched.now()) && !s.from.Requested.IsValid() {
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

// admitOutside returns ErrInUse if a pod has the address on the assignment's segment and is not being replaced.
func (a *Allocator) admitOutside(ctx context.Context, s *assignment, l *Lease, others []Holder) error {
	rivals := slices.DeleteFunc(slices.Clone(others), func(h Holder) bool { return a.separate(s, l, h) })
	if len(rivals) == 0 {
		return nil
	}
	if ok, err := a.rollingOut(ctx, s, rivals); ok || err != nil {
		return err
	}
	return inUse(s, l, rivals)
}

// separate reports whether a holder has the address on another segment than the assignment, and outside
// the ranges of its own network too.
func (a *Allocator) separate(s *assignment, l *Lease, h Holder) bool {
	theirs, apart := a.apart(s.request.Network, l.NetworkOf(h))
	return apart && !slices.ContainsFunc(theirs.Ranges, func(r ipam.Range) bool { return r.Contains(addressOf(l.Name)) })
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
	own, pods, err := a.podsOf(ctx, s, others)
	return own.Controller.Kind == vmiKind && slices.ContainsFunc(pods, func(p Pod) bool { return p.Controller.UID == own.Controller.UID }), err
}

// rollingOut reports whether the assignment's pod is another holder, or replaces the holders of its
// workload. A rolling update starts the new pod before it stops the old one.
func (a *Allocator) rollingOut(ctx context.Context, s *assignment, others []Holder) (bool, error) {
	if slices.ContainsFunc(others, func(h Holder) bool { return h.Pod == s.holder.Pod }) {
		return true, nil
	}
	own, pods, err := a.podsOf(ctx, s, others)
	pods = slices.DeleteFunc(pods, func(p Pod) bool { return p.Workload == "" || p.Workload != own.Workload })
	return len(pods) > 0 && !slices.ContainsFunc(pods, own.replicaOf), err
}

// replicaOf reports whether two pods of one workload are meant to run side by side. Those of different
// ReplicaSets are not, nor those of a VMI, nor those of a DaemonSet on one node.
func (p Pod) replicaOf(other Pod) bool {
	kind := p.Controller.Kind
	return p.Controller.UID == other.Controller.UID && kind != vmiKind && (kind != "DaemonSet" || p.Node != other.Node)
}

// podsOf returns the assignment's pod, and the holders' pods in its namespace. A deleted pod is the zero Pod.
func (a *Allocator) podsOf(ctx context.Context, s *assignment, holders []Holder) (own Pod, pods []Pod, err error) {
	own, err = findPod(ctx, a.cfg.Store, s.holder.Pod)
	for _, h := range holders {
		if err == nil && own.Controller.Kind != "" && h.Pod.Namespace == s.holder.Pod.Namespace {
			var p Pod
			p, err = findPod(ctx, a.cfg.Store, h.Pod)
			pods = append(pods, p)
		}
	}
	return own, pods, err
}
