// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"testing"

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
		require.NoError(t, err)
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
		out, err := r.call("ADD", pod, podAnnotations("neta")).CombinedOutput()
		require.NoError(t, err, "ADD: %s", out)
	}
	r.server.Apply(r.pod("bad", "missing"))
	out, err := r.call("ADD", "bad", podAnnotations("missing")).CombinedOutput()
	require.Error(t, err, "a network that is not there is attached: %s", out)
	out, err = r.call("DEL", "gone", podAnnotations("neta")).CombinedOutput()
	require.NoError(t, err, "DEL: %s", out)
	r.await("both ADD and the DEL are seen", func() bool { return calls("ADD").Count == 2 && calls("DEL").Count == 1 })
	r.await("one pod is left", func() bool { return len(top().Progress) == 2 })

	now := top()
	assert.Equal(t, []debug.Count{{Name: "done", Count: 2}}, now.Attachments)
	assert.Equal(t, []debug.Count{{Name: "finished", Count: 1}}, now.Records)
	for _, m := range now.Progress {
		assert.Equal(t, "web", m.Pod)
		assert.Equal(t, debug.PhaseDone, m.Phase)
		assert.False(t, m.Since.IsZero(), "attachment %+v", m)
	}
	assert.Empty(t, now.Slots.Fault)
	assert.GreaterOrEqual(t, now.Slots.Limit, 4)
	assert.Zero(t, now.Slots.InUse)
	c := calls("ADD pb")
	assert.EqualValues(t, 2, c.Total)
	assert.Positive(t, c.P99)
	assert.LessOrEqual(t, c.P50, c.P99)
	c = calls("planner plan")
	assert.EqualValues(t, 3, c.Total)
	assert.EqualValues(t, 1, c.TotalFailed)
	assert.Equal(t, 1, c.Failed)
	require.NotEmpty(t, now.Faults)
	assert.Equal(t, "default/bad", now.Faults[0].Pod)
	assert.Equal(t, "plan", now.Faults[0].Part)
	assert.Contains(t, now.Faults[0].Text, "missing")
	assert.False(t, now.Driver, "disabled features are shown")
	assert.Nil(t, now.VMs, "disabled features are shown")
	assert.NoError(t, r.call("DEL", "web", podAnnotations("neta")).Run())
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
