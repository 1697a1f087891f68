// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import "time"

// SetClock replaces the clock that times each plugin.
func (r *Runner) SetClock(now func() time.Time) { r.now = now }
