// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package status

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cause"
)

var start = time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)

// clock is a fake clock.
type clock struct{ at time.Time }

func (c *clock) now() time.Time          { return c.at }
func (c *clock) forward(d time.Duration) { c.at = c.at.Add(d) }

func TestCalls(t *testing.T) {
	c := &clock{start}
	r := NewRecent(c.now)
	assert.Empty(t, r.Calls(), "before any call")
	r.Call("DEL", time.Hour, true)
	c.forward(30 * time.Second)
	for i := range 100 {
		r.Call("ADD", time.Duration(i+1)*time.Millisecond, i%10 == 0)
	}
	c.forward(30*time.Second + 1) // the DEL is older than a minute now
	want := []debug.Calls{
		{Name: "ADD", Total: 100, TotalFailed: 10, Seconds: 60, Count: 100, Failed: 10, P50: 0.05, P99: 0.099, Max: 0.1},
		{Name: "DEL", Total: 1, TotalFailed: 1, Seconds: 60},
	}
	assert.Equal(t, want, r.Calls())
	r.Call("DEL", time.Second, false)
	got := r.Calls()[1]
	assert.Equal(t, 1, got.Count)
	assert.EqualValues(t, 1, got.P50)
	assert.EqualValues(t, 1, got.P99)
	assert.EqualValues(t, 2, got.Total)
}

// When the samples overflow, Seconds shrinks to the period that they cover.
func TestCallsWithoutEnd(t *testing.T) {
	c := &clock{start}
	r := NewRecent(c.now)
	for range 3 * maxSamples {
		c.forward(time.Millisecond)
		r.Call("plan", time.Millisecond, false)
	}
	got := r.Calls()[0]
	assert.EqualValues(t, 3*maxSamples, got.Total)
	assert.Equal(t, maxSamples, got.Count)
	assert.Equal(t, ((maxSamples - 1) * time.Millisecond).Seconds(), got.Seconds)
	for i := range 2 * maxNames {
		r.Call(fmt.Sprint(i), 0, false)
	}
	assert.Len(t, r.Calls(), maxNames+1)
}

func TestFailures(t *testing.T) {
	c := &clock{start}
	r := NewRecent(c.now)
	r.Fail("planner", "ns/web", "no such\nnetwork \x1b[2J", cause.Detail{})
	c.forward(time.Second)
	r.Fail("upkeep", "", "other", cause.Detail{})
	c.forward(time.Second)
	r.Fail("planner", "ns/web", "no such\nnetwork \x1b[2J", cause.Detail{})
	want := []debug.LastFault{
		{At: start.Add(2 * time.Second), First: start, Count: 2, Part: "planner", Pod: "ns/web", Text: "no such network \uFFFD[2J"},
		{At: start.Add(time.Second), First: start.Add(time.Second), Count: 1, Part: "upkeep", Text: "other"},
	}
	if diff := cmp.Diff(want, r.Failures()); diff != "" {
		t.Error(diff)
	}
	for i := range 2 * maxFailures {
		r.Fail("p", "", fmt.Sprint(i)+strings.Repeat("x", 2*maxText), cause.Detail{})
	}
	all := r.Failures()
	if len(all) != maxFailures || !strings.HasPrefix(all[0].Text, fmt.Sprint(2*maxFailures-1)) || len(all[0].Text) > maxText {
		t.Errorf("%d failures, the first %q", len(all), all[0].Text)
	}
}

// Logged warnings are recorded and still reach the log.
func TestHandler(t *testing.T) {
	r := NewRecent((&clock{start}).now)
	var out bytes.Buffer
	without := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError})
	log := slog.New(r.Handler(without, func(s string) string { return strings.ReplaceAll(s, "secret", "*") })).With("part", "reconcile")
	log.Info("nothing of note")
	for attempt := range 3 {
		log.Warn("status is not right", "namespace", "ns", "pod", "web", "error", errors.New("secret: 403"), "attempts", attempt)
	}
	log.Warn("hook was too late", "pod_namespace", "ns", "pod", "db", "error", errors.New("2 s"))
	log.WithGroup("g").Error("it is broken", "dir", "/x")
	want := []debug.LastFault{
		{At: start, First: start, Count: 1, Part: "reconcile", Text: "it is broken: dir /x"},
		{At: start, First: start, Count: 1, Part: "reconcile", Pod: "ns/db", Text: "hook was too late: 2 s"},
		{At: start, First: start, Count: 3, Part: "reconcile", Pod: "ns/web", Text: "status is not right: *: 403"},
	}
	if diff := cmp.Diff(want, r.Failures()); diff != "" {
		t.Error(diff)
	}
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "part=reconcile g.dir=/x") {
		t.Errorf("log: %s", got)
	}
}
