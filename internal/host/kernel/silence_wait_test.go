// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
)

func TestSilenceIsRenewedThroughoutALongMigration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const migration = 64 * 150 * time.Second // what KubeVirt allows for 64 GiB
		start := time.Now()
		renewed := start
		state := func() (migrating, known bool) {
			if time.Since(renewed) >= kernel.MaxSilence {
				t.Fatalf("the silence expired after %v", time.Since(start))
			}
			agentIsDown := time.Since(start) > time.Hour && time.Since(start) < time.Hour+20*time.Minute
			return time.Since(start) < migration, !agentIsDown
		}
		arrived := kernel.AwaitArrival(t.Context(), time.Second, state, func() { renewed = time.Now() })
		if !arrived || time.Since(start) != migration {
			t.Errorf("got %t after %v, want the arrival after %v", arrived, time.Since(start), migration)
		}
	})
}

func TestSilenceExpiresWhileThePodIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		unknown := func() (migrating, known bool) { return false, false }
		arrived := kernel.AwaitArrival(t.Context(), time.Second, unknown, func() { t.Error("the silence was renewed") })
		if arrived || time.Since(start) != kernel.MaxSilence {
			t.Errorf("got %t after %v, want false after %v", arrived, time.Since(start), kernel.MaxSilence)
		}
	})
}
