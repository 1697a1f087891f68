// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package wake

import (
	"context"
	"time"
)

// Closed reports whether ch is closed. Nothing may be sent on ch.
func Closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// AwaitClosed waits at most timeout for ch to be closed, and reports whether it is.
func AwaitClosed(ctx context.Context, ch <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-ch:
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	return Closed(ch)
}
