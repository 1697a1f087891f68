// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"context"
	"time"
)

// Pass runs one reconcile at the given time.
func (p *Publisher) Pass(now time.Time) time.Duration { return p.reconcile(context.Background(), now) }

// Quick sets the rescan interval and removes all other delays.
func (p *Publisher) Quick(rescan time.Duration) {
	p.times.rescan = rescan
	p.times.quiet = 0
	p.times.settle = 0
	p.times.restore, p.times.maxRestore = time.Nanosecond, time.Nanosecond
}
