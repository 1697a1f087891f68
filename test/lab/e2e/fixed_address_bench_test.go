// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build bench

package e2e_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// TestFixedAddressTargets is the benchmark of test/lab/bench/README.md.
func TestFixedAddressTargets(t *testing.T) {
	needs(t, twoNodes)
	const rounds = 5
	r := newFixedRig(t)
	measure := func(what string, rounds int, disturb func()) (home, control time.Duration) {
		var homes, controls []time.Duration
		for range rounds {
			r.onSecondNode(r.deletePods)
			r.home.reset()
			r.control.reset()
			disturb()
			homes = append(homes, r.home.longest())
			controls = append(controls, r.control.longest())
		}
		slices.Sort(homes)
		slices.Sort(controls)
		t.Logf("%s: no answer for %v with weft-ipam, and for %v with static", what, homes, controls)
		return homes[rounds/2], controls[rounds/2]
	}

	// The server answers until it is killed, so its stop time is no part of the outage.
	deletion, _ := measure("deletion", rounds, r.deletePods)
	drain, _ := measure("drain", rounds, r.drainSecondNode)
	failure, static := measure("node failure", 1, func() {
		r.cut("")
		r.prints("kubectl get pods", "home-… Terminating …\ncontrol-… Terminating …")
		r.home.awaitAnswer(r.rig)
		r.control.awaitAnswer(r.rig)
		r.reconnect()
	})

	assert.LessOrEqual(t, deletion, 2*time.Second, "deletion")
	assert.LessOrEqual(t, drain, 2*time.Second, "drain")
	assert.LessOrEqual(t, failure-static, 5*time.Second, "node failure, beyond static")
	r.run("kubectl delete deployment home control --cascade=foreground")
	r.waitForNoLeases()
}
