// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cni/plan"
)

// An out-of-range index from the agent is ignored, and attachments without decisions are kept.
func TestPlannedByTheAgent(t *testing.T) {
	p := planned("ns", "web", &debug.Plan{
		Decisions:   []plan.Decision{{Attachment: 1 << 30, Subject: "network"}, {Attachment: -1, Subject: "device", Value: "v"}, {Attachment: 1, Subject: "interface", Value: "net1"}},
		Attachments: []debug.Planned{{Network: "pods", Interface: "eth0"}, {Network: "ns/a", Interface: "net1"}, {Network: "ns/b", Interface: "net2"}},
	})
	var names []string
	for _, a := range p.Attachments {
		names = append(names, a.Interface)
	}
	if !slices.Equal(names, []string{"eth0", "net1", "net2"}) || len(p.Decisions) != 1 {
		t.Errorf("attachments %q, decisions %v", names, p.Decisions)
	}
}

func TestExplainByAgentFails(t *testing.T) {
	agent := debug.NewClient(filepath.Join(t.TempDir(), "none"))
	if _, err := ExplainByAgent(t.Context(), agent, "ns", "web", ""); !errors.Is(err, debug.ErrNoAgent) {
		t.Errorf("error = %v, want %v", err, debug.ErrNoAgent)
	}
}
