// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"slices"
	"time"
)

// pickAgainTime is how long one call tries other addresses. The kubelet's or the agent's next attempt comes no sooner.
const pickAgainTime = 10 * time.Second

// Repicks decides whether an ADD, a hot-plug or the hand-over of a claimed device asks for other addresses, after hosts
// have answered for those that Weft picked. The allocator remembers which addresses a pod has declined, and picks
// others. The zero value is ready for one call.
type Repicks struct {
	end   time.Time
	taken Set
}

// Again notes the conflicts of an attempt that has just ended, and reports whether another attempt may cure them.
func (r *Repicks) Again(now time.Time, conflicts []Conflict) bool {
	if r.end.IsZero() {
		r.end = now.Add(pickAgainTime)
	}

	var taken []Interval
	for _, c := range conflicts {
		// An address returns if an IPAMClaim keeps it, and the agent could not reserve it for the other host.
		if !r.taken.Contains(c.Address) {
			taken = append(taken, Interval{First: c.Address, Last: c.Address})
		}
	}
	r.taken = NewSet(slices.Concat(r.taken, taken)...)
	return len(taken) > 0 && now.Before(r.end)
}

// Taken returns the addresses of all conflicts so far.
func (r *Repicks) Taken() Set { return r.taken }
