// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import "time"

// Purpose says what a lease is kept for.
type Purpose int

// The purposes of a lease. It has the first that applies.
const (
	// Held means that an interface has the address. An IPAMClaim may keep it too.
	Held Purpose = iota
	// Reserved means that a workload requested the address, and that its last pod is gone.
	Reserved
	// Foreign means that another host has answered a probe for the address within foreignTime.
	Foreign
	// Claimed means that only an IPAMClaim keeps the address.
	Claimed
	// Unused means that nothing keeps the lease, so the operator deletes it.
	Unused
)

// PurposeOf returns what a lease is kept for at the given time.
func PurposeOf(l *Lease, now time.Time) Purpose {
	switch {
	case len(l.Spec.Holders) > 0:
		return Held
	case l.Spec.Claim == nil && !timeIn(l, releasedAt).IsZero():
		return Reserved
	case now.Before(timeIn(l, foreignUntil)):
		return Foreign
	case l.Spec.Claim != nil:
		return Claimed
	}
	return Unused
}

func (a *Allocator) purposeOf(l *Lease) Purpose { return PurposeOf(l, a.sched.now()) }

// timeIn returns the time in an annotation of a lease, or the zero Time.
func timeIn(l *Lease, annotation string) time.Time {
	t, _ := time.Parse(time.RFC3339, l.Annotations[annotation])
	return t
}
