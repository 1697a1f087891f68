// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWait checks that a replica polls quickly without a certificate, and slowly with one.
func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &Rotator{every: time.Minute}
		waits := func() time.Duration {
			start := time.Now()
			if !k.wait(t.Context(), false) {
				t.Error("it ends")
			}
			return time.Since(start)
		}
		if got := waits(); got > unreadyInterval {
			t.Errorf("without a certificate the next check is after %s", got)
		}
		k.pair.Store(made(t, time.Now(), time.Hour))
		if got := waits(); got != k.every {
			t.Errorf("with a certificate the next check is after %s", got)
		}
	})
}
