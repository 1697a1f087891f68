// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"time"

	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/internal/wake"
)

// ShortenWaits shortens a Follower's intervals.
func (f *Follower) ShortenWaits(answer time.Duration) {
	f.cache.Timing = watch.Timing{
		Backoff: wake.Backoff{Min: 5 * time.Millisecond, Max: 20 * time.Millisecond},
		Poll:    10 * time.Millisecond,
		Start:   answer,
		List:    answer,
	}
}
