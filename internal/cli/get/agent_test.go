// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
)

// Newlines and escape sequences in errors must not break a table.
func TestCellsHoldOneLine(t *testing.T) {
	const bad = "first\nsecond\tthird\x1b[31m"
	for _, table := range []interface{ WriteTable(io.Writer) error }{
		&NodePods{Pods: []debug.Pod{{Name: "p", Cached: true, Sandboxes: []debug.Sandbox{{Attachments: []debug.Attachment{{Fault: bad}}}}}}},
		&NodeNetworks{Networks: []debug.Network{{Name: "n", Problem: bad}}},
		&NodeState{debug.NodeAnswer{State: debug.Node{Conditions: []debug.Condition{{Name: "c", Why: bad}}}}},
	} {
		var b strings.Builder
		if err := table.WriteTable(&b); err != nil || !strings.Contains(b.String(), "first second third") || strings.Contains(b.String(), "\x1b") {
			t.Errorf("%T prints %q, %v; want the cell on one line, without escape sequences", table, b.String(), err)
		}
	}
}

func TestAgentErrors(t *testing.T) {
	want := debug.ErrNoAgent
	stopped := debug.NewClient(filepath.Join(t.TempDir(), "none"))
	for _, ask := range []func() error{
		func() error { _, err := AgentNode(t.Context(), stopped, Request{}); return err },
		func() error { _, err := AgentPods(t.Context(), stopped, Request{}); return err },
		func() error { _, err := AgentNetworks(t.Context(), stopped, Request{}); return err },
	} {
		if err := ask(); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

func TestTruncatedResponse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"version": 1, "now": "2026-01-01T00:00:00Z", "leftOut": 2}`)
	}))
	agent := debug.NewClient(path)
	defer agent.Close()
	r, err := AgentNetworks(t.Context(), agent, Request{})
	if err != nil || len(r.Notes) != 1 || !strings.HasPrefix(r.Notes[0], "2 networks ") {
		t.Errorf("notes = %q, error = %v", r.Notes, err)
	}
}
