// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import "testing"

const (
	// unfinishedDEL leaves the record as a DEL does that runs out of time.
	unfinishedDEL = "unfinished DEL"
	// finished runs "weft-cni finish", as such a DEL would.
	finished = "finish"
)

func TestCrashInTheBackground(t *testing.T) {
	failsOnce := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		once := map[string]any{"fail": map[string]any{"DEL": map[string]any{"code": 11, "msg": "busy", "times": 1}}}
		return recording(t, tl, map[string]map[string]any{primaryPlugin: once, netaPlugin: once, netbPlugin: once})
	}
	stopping, removed := []string{"ADD", unfinishedDEL}, []string{"ADD", unfinishedDEL, gone}
	runScenarios(t, newTools(t), []scenario{
		{name: "finish then DEL", setup: failsOnce, before: stopping, kill: finished, after: []string{"DEL"}, killEvery: 1},
		{name: "finish without the namespace then GC", setup: failsOnce, before: removed, kill: finished, after: []string{"GC"}, killEvery: 3},
	}, minKills(100))
}
