// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import "testing"

// No plugin runs, so there is no record from which weft_cni_failures_total could learn of the failure.
func TestMissingPluginCountsAsFailedAttach(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.nad("lost", map[string]any{"cniVersion": "1.0.0", "type": "not-installed"}))
	r.server.Apply(r.pod("a", "lost"))
	r.startReady()
	r.awaitMetric("weft_attach_failures_total 0")
	if code, out := r.cni("ADD", "a", podAnnotations("lost")); code == 0 {
		t.Fatalf("want the ADD to fail, got %s", out)
	}
	r.awaitMetric("weft_attach_failures_total 1")
}
