// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/debug"
)

// The top view counts added, deleted and failed pods and shows the error.
func TestTop(t *testing.T) {
	r := newRig(t)
	r.startReady()
	top := func() debug.Top {
		t.Helper()
		a, err := r.debug().Top(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return a.Top
	}
	calls := func(name string) (c debug.Calls) {
		t.Helper()
		for _, all := range top().Calls {
			if all.Name == name {
				c = all
			}
		}
		return c
	}
	for _, pod := range []string{"web", "gone"} {
		r.server.Apply(r.pod(pod, "neta"))
		if out, err := r.call("ADD", pod, podAnnotations("neta")).CombinedOutput(); err != nil {
			t.Fatalf("ADD failed: %v: %s", err, out)
		}
	}
	r.server.Apply(r.pod("bad", "missing"))
	if out, err := r.call("ADD", "bad", podAnnotations("missing")).CombinedOutput(); err == nil {
		t.Fatalf("a network that is not there is attached: %s", out)
	}
	if out, err := r.call("DEL", "gone", podAnnotations("neta")).CombinedOutput(); err != nil {
		t.Fatalf("DEL failed: %v: %s", err, out)
	}
	r.await("both ADD and the DEL are seen", func() bool { return calls("ADD").Count == 2 && calls("DEL").Count == 1 })
	r.await("one pod is left", func() bool { return len(top().Progress) == 2 })

	now := top()
	if diff := cmp.Diff([]debug.Count{{Name: "done", Count: 2}}, now.Attachments); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]debug.Count{{Name: "finished", Count: 1}}, now.Records); diff != "" {
		t.Error(diff)
	}
	for _, m := range now.Progress {
		if m.Pod != "web" || m.Phase != debug.PhaseDone || m.Since.IsZero() {
			t.Errorf("attachment %+v", m)
		}
	}
	if now.Slots.Fault != "" || now.Slots.Limit < 4 || now.Slots.InUse != 0 {
		t.Errorf("slots %+v", now.Slots)
	}
	if c := calls("ADD pb"); c.Total != 2 || c.P99 <= 0 || c.P50 > c.P99 {
		t.Errorf("calls of a plugin: %+v", c)
	}
	if c := calls("planner plan"); c.Total != 3 || c.TotalFailed != 1 || c.Failed != 1 {
		t.Errorf("calls of the planner: %+v", c)
	}
	require.NotEmpty(t, now.Faults)
	assert.Equal(t, "default/bad", now.Faults[0].Pod)
	assert.Equal(t, "plan", now.Faults[0].Part)
	assert.Contains(t, now.Faults[0].Text, "missing")
	if now.Driver || now.VMs != nil {
		t.Errorf("disabled features are shown: %+v", now)
	}
	if err := r.call("DEL", "web", podAnnotations("neta")).Run(); err != nil {
		t.Error(err)
	}
}

// The agent delays reading a record that is being written. The debug socket must not show that delay.
func TestFinishedADDIsShownAtOnce(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "neta"))
	r.startReady()
	r.add("web", "neta")
	if got := r.node().Counts; got.Records != 1 || got.HalfDone != 0 {
		t.Errorf("counts %+v, want one finished record", got)
	}
}
