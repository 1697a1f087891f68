// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weftnet/weft/api/v1alpha1"
)

// DefaultReleaseDelay is the default for how long an address of an IPAMClaim must be unneeded before it is freed.
const DefaultReleaseDelay = time.Hour

// An agent may not take an address from an IPAMClaim. The operator labels the leases that their claims
// do not need, an agent annotates one that a pod waits for, and the operator then frees that one.
const (
	// unneededHost stands for the node in the label of an unneeded lease. It is not a valid node name.
	unneededHost = "unneeded_address"
	// wantedBy is the annotation that names the waiting interface.
	wantedBy = v1alpha1.Group + "/wanted-by"

	// An allocation waits handOverTries times handOverPause for the operator.
	handOverTries = 10
	handOverPause = 500 * time.Millisecond
)

// Unneeded reports whether the operator has found that the lease's claim does not need the address.
func Unneeded(l *Lease) bool {
	_, ok := l.Labels[NodeLabel(unneededHost)]
	return ok
}

// Wanted reports whether another pod waits for an unneeded address.
func Wanted(l *Lease) bool { return Unneeded(l) && l.Annotations[wantedBy] != "" }

// WithUnneeded returns a copy of l that is labelled as unneeded or not. It also removes wantedBy.
func WithUnneeded(l *Lease, unneeded bool) *Lease {
	next := withHolders(l, l.Spec.Holders)
	next.Annotations = maps.Clone(l.Annotations)
	delete(next.Annotations, wantedBy)
	if unneeded {
		next.Labels[NodeLabel(unneededHost)] = ""
	} else {
		delete(next.Labels, NodeLabel(unneededHost))
	}
	return next
}

func withAnnotation(l *Lease, key, value string) *Lease {
	next := *l
	next.Annotations = map[string]string{}
	maps.Copy(next.Annotations, l.Annotations)
	next.Annotations[key] = value
	return &next
}

// unblock rescues an allocation that failed with cause, if idle IPAMClaims are in its way. It first tries the
// workload's own claims, and then asks the operator for an unneeded address. If neither helps, it returns cause.
func (k *claimKeeper) unblock(ctx context.Context, asg *assignment, cause error) error {
	rival, _ := errors.AsType[inUseError](cause)
	kept := rival.lease != nil && rival.lease.Spec.Claim != nil && k.node.purposeOf(rival.lease) != Held
	full, isFull := errors.AsType[fullError](cause)
	if !kept && !isFull {
		return cause
	}
	if joined, err := k.joinOwn(ctx, asg); joined || err != nil {
		return err
	}
	var candidates []*Lease
	if kept {
		candidates = []*Lease{rival.lease}
	} else if !full.remembered { // this list is made no more often than a search
		candidates, _ = k.store.Unneeded(ctx) // after an error, the range is full until the next search
	}
	l := k.askFor(ctx, asg, candidates)
	if l == nil {
		return cause
	}
	if err := k.awaitHandOver(ctx, asg, l); !errors.Is(err, ErrExists) {
		return err
	}
	return cause
}

// mayTake reports whether l is unneeded and has an address for the assignment.
func (asg *assignment) mayTake(l *Lease) bool {
	if !Unneeded(l) || len(l.Spec.Holders) > 0 || l.Spec.Space != asg.request.Space {
		return false
	}
	addr := addressOf(l.Name)
	if addr == asg.from.Requested {
		return true
	}
	return !asg.from.Requested.IsValid() && asg.pickable.Contains(addr)
}

// askFor asks the operator to free one of the leases, and returns it, or nil. An interface that has asked
// before gets the same answer, so that a pod that retries takes one address from a claim and not several.
func (k *claimKeeper) askFor(ctx context.Context, asg *assignment, leases []*Lease) *Lease {
	waiter := asg.holder.Pod.UID + "/" + asg.holder.Interface
	if i := slices.IndexFunc(leases, func(l *Lease) bool { return asg.mayTake(l) && l.Annotations[wantedBy] == waiter }); i >= 0 {
		return leases[i]
	}
	for _, l := range leases {
		if !asg.mayTake(l) || Wanted(l) {
			continue
		}
		switch _, err := k.store.Update(ctx, withAnnotation(l, wantedBy, waiter)); {
		case err == nil:
			return l
		case !outdated(err):
			return nil
		}
	}
	return nil
}

// awaitHandOver leases an address once the operator has freed it. It returns ErrExists if that takes too long.
func (k *claimKeeper) awaitHandOver(ctx context.Context, asg *assignment, l *Lease) error {
	addr := addressOf(l.Name)
	defer k.node.picker.freed(l.Spec.Space, addr) // the pod's next attempt must look for it
	create := k.node.createPicked
	if asg.from.Requested.IsValid() {
		create = k.node.create
	}
	for range handOverTries {
		if waited := k.sched.pause(ctx, handOverPause); !waited {
			break
		}
		if err := create(ctx, asg, addr); !errors.Is(err, ErrExists) {
			return err
		}
	}
	return ErrExists
}
