// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cause"
)

// The lab's TestSlowADDMeetsKubeletsLimit provokes these events, and tries the remedy.
func TestKubeletsDeadlineIsNamed(t *testing.T) {
	const app = `{kind: Pod, metadata: {name: app, uid: app}, spec: {nodeName: n1}}`
	failed := func(message string) string {
		return appEvent("FailedCreatePodSandBox", "Failed to create pod sandbox: rpc error: code = "+message)
	}
	later := func(message string) string {
		return strings.Replace(failed(message), "{name: e}", `{name: later}, lastTimestamp: "2999-01-01T00:00:00Z"`, 1)
	}
	timedOut := failed("DeadlineExceeded desc = context deadline exceeded")
	reserved := later(`Unknown desc = failed to reserve sandbox name "app_0": name "app_0" is reserved for "4cd0"`)
	for name, c := range map[string]diagnosisCase{
		"the deadline":         {objects: []string{app, timedOut}, cause: cause.RuntimeTimeout, says: "runtimeRequestTimeout"},
		"then a reserved name": {objects: []string{app, timedOut, reserved}, cause: cause.RuntimeTimeout},
		"then another error":   {objects: []string{app, timedOut, later("Unknown desc = invalid MTU 9000")}, cause: cause.MTUTooLarge},
		"only a reserved name": {objects: []string{app, reserved}, cause: cause.Other},
		"a slow image pull":    {objects: []string{app, failed("DeadlineExceeded desc = failed to get sandbox image")}, cause: cause.Other},
		"a failed node":        {objects: []string{app, timedOut, nodeWith("n1", "False", "runtime is down")}, cause: cause.NodeNotReady},
	} {
		t.Run(name, c.run)
	}
}

func TestStuckCleanupIsNamed(t *testing.T) {
	const (
		deleted  = `{kind: Pod, metadata: {name: app, uid: app, deletionTimestamp: "2026-01-01T00:00:00Z"}, spec: {nodeName: n1}}`
		finished = `{kind: Pod, metadata: {name: app, uid: app}, spec: {nodeName: n1}, status: {phase: Succeeded}}`
	)
	event := appEvent("FailedKillPod", "the pod's networks are not detached yet [CleanupStuck]: waiting for the plugins of default/rail")
	stuck := agentWith("True", `"undetached": {"default/rail": ["default/app"], "default/lan": ["default/other"]}`)
	for name, c := range map[string]diagnosisCase{
		"the kubelet's event": {objects: []string{deleted, event}, cause: cause.CleanupStuck, says: "default/rail"},
		"a deleted pod":       {objects: []string{deleted, stuck}, cause: cause.CleanupStuck, says: "from default/rail check"},
		"a finished pod":      {objects: []string{finished, stuck}, cause: cause.CleanupStuck, says: "from default/rail check"},
		"on another node":     {objects: []string{strings.Replace(finished, "n1", "n2", 1), stuck}},
		"a healthy node":      {objects: []string{finished, agentWith("True", "")}},
	} {
		t.Run(name, c.run)
	}
}
