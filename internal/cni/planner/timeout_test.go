// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/protocol"
)

// Without the agent, a plan takes one request to the API server for each network.
func TestPlanHasNearlyTheWholeTimeout(t *testing.T) {
	for waits, want := range map[time.Duration]time.Duration{0: 85 * time.Second, 90 * time.Second: 85 * time.Second, 2 * time.Second: time.Second} {
		if got := timeout(&protocol.Request{Verb: protocol.VerbPlan, TimeoutMS: waits.Milliseconds()}); got != want {
			t.Errorf("weft-cni waits %v, and the planner has %v; want %v", waits, got, want)
		}
	}
}
