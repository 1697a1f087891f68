// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import "time"

// Pace is a rate limiter that allows Burst actions at once, then one per Every. The zero value has no
// limit.
type Pace struct {
	Every time.Duration
	Burst int
	next  time.Time // when the whole burst is available again
}

// Wait returns the delay until the next action is allowed.
func (p *Pace) Wait(now time.Time) time.Duration {
	return max(0, p.next.Add(-time.Duration(p.Burst-1)*p.Every).Sub(now))
}

// Done records an action.
func (p *Pace) Done(now time.Time) {
	if p.next.Before(now) {
		p.next = now
	}
	p.next = p.next.Add(p.Every)
}
