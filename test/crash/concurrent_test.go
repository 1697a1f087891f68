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
		f.conf["concurrentPlugins"] = []string{netaPlugin, netbPlugin, "bridge", "macvlan"}
		return f
	}
}

// secondariesAsleep makes the delegates of both secondary networks, and a child of each, hang in ADD.
func secondariesAsleep(t *testing.T, tl tools) *fixture {
	t.Helper()
	long := map[string]any{"ADD": "1m"}
	return recording(t, tl, map[string]map[string]any{
		netaPlugin: {"sleep": long, "child": long},
		netbPlugin: {"sleep": long, "child": long, "session": true},
	})
}

// Each scenario kills weft-cni at every killEvery-th system call, while two networks are in progress. The
// commands in after must then leave nothing behind. A larger distance only saves time.
func TestCrashOfConcurrent(t *testing.T) {
	healthy := concurrent(leasing("neta@a,netb@b", "", nil))
	asleep := concurrent(secondariesAsleep)

	runScenarios(t, newTools(t), []scenario{
		{name: "ADD then DEL", setup: healthy, kill: "ADD", after: []string{"DEL"}, killEvery: 3, from: secondHalf},
		{name: "ADD then ADD and GC", setup: healthy, kill: "ADD", after: []string{"ADD", "GC"}, killEvery: 8, from: secondHalf},
		{name: "rollback then DEL", setup: concurrent(failing), kill: "ADD", after: []string{"DEL"}, killEvery: 14, from: secondHalf},
		{name: "DEL then DEL", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, killEvery: 5},
		{name: "both sleep then DEL", setup: asleep, kill: "ADD", after: []string{"DEL"}, killEvery: 3, from: lastClone, stall: stall},
	}, minKills(50))
}
