// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import "time"

// ShortenWaits shortens a Follower's intervals.
func (f *Follower) ShortenWaits(answer time.Duration) {
	f.waits = waits{first: 5 * time.Millisecond, last: 20 * time.Millisecond, absent: 10 * time.Millisecond, answer: answer, steady: time.Minute}
}
