// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import "time"

// WithCleanupTimeout replaces the time for a DEL, a GC or a rollback.
func (p Process) WithCleanupTimeout(d time.Duration) Process {
	p.cleanupTimeout = d
	return p
}
