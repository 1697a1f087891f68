// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
)

// What plugins and users write stays in its cell.
func TestCellsHoldOneLine(t *testing.T) {
	const bad = "first\nsecond\tthird\x1b[31m"
	for _, table := range []interface{ WriteTable(io.Writer) error }{
		&NodePods{PodsAnswer: debug.PodsAnswer{Pods: []debug.Pod{{Name: "p", Known: true, Sandboxes: []debug.Sandbox{{Attachments: []debug.Attachment{{Fault: bad}}}}}}}},
		&NodeNetworks{NetworksAnswer: debug.NetworksAnswer{Networks: []debug.Network{{Name: "n", Problem: bad}}}},
		&NodeState{debug.NodeAnswer{State: debug.Node{Conditions: []debug.Condition{{Name: "c", Why: bad}}}}},
	} {
		var b strings.Builder
		if err := table.WriteTable(&b); err != nil || !strings.Contains(b.String(), "first second third") || strings.Contains(b.String(), "\x1b") {
			t.Errorf("%T: %q %v", table, b.String(), err)
		}
	}
}

func TestAgentErrors(t *testing.T) {
	want := debug.ErrAway
	stopped := debug.NewClient(filepath.Join(t.TempDir(), "none"))
	for _, ask := range []func() error{
		func() error { _, err := AgentNode(t.Context(), stopped); return err },
		func() error { _, err := AgentPods(t.Context(), stopped, ""); return err },
		func() error { _, err := AgentNetworks(t.Context(), stopped, ""); return err },
	} {
		if err := ask(); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	l, err := AgentNetworks(t.Context(), truncatingAgent{}, "")
	if err != nil || len(l.Unseen) != 1 || !strings.Contains(l.Unseen[0], "2 networks for which the agent's answer had no room") {
		t.Errorf("left out: %v %v", l, err)
	}
}

type truncatingAgent struct{ Agent }

func (truncatingAgent) Networks(context.Context, string) (*debug.NetworksAnswer, error) {
	var answer debug.NetworksAnswer
	answer.LeftOut = 2
	return &answer, nil
}
