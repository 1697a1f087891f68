// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import "testing"

// concurrent lets the secondary networks of a fixture overlap.
func concurrent(setup func(*testing.T, tools) *fixture) func(*testing.T, tools) *fixture {
	return func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := setup(t, tl)
		f.conf["concurrentPlugins"] = []string{"pb", "pc", "bridge", "macvlan"}
		return f
	}
}

func TestCrashOfConcurrent(t *testing.T) {
	healthy := concurrent(leasing("neta@a,netb@b", "", nil))
	asleep := concurrent(func(t *testing.T, tl tools) *fixture {
		t.Helper()
		long := map[string]any{"ADD": "1m"}
		return recording(t, tl, map[string]map[string]any{
			"pb": {"sleep": long, "child": long},
			"pc": {"sleep": long, "child": long, "session": true},
		})
	})
	runScenarios(t, newTools(t), []scenario{
		{name: "ADD then DEL", setup: healthy, kill: "ADD", after: []string{"DEL"}, every: 3, from: secondHalf},
		{name: "ADD then ADD and GC", setup: healthy, kill: "ADD", after: []string{"ADD", "GC"}, every: 8, from: secondHalf},
		{name: "rollback then DEL", setup: concurrent(failing), kill: "ADD", after: []string{"DEL"}, every: 14, from: secondHalf},
		{name: "DEL then DEL", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, every: 5},
		{name: "both sleep then DEL", setup: asleep, kill: "ADD", after: []string{"DEL"}, every: 3, from: lastClone, stall: stall},
	}, 50)
}
