// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// Every step of docs/tutorial.md after the cluster exists works as written and prints what the page shows.
func TestTutorial(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth0")
	r.removeMacvlanPlugin() // as on kind

	r.followWithOutput(manual.Between(t, "tutorial.md", "2. Install Weft", "Clean up"))

	first, second := r.get("web-0"), r.get("web-1")
	if first.Spec.NodeName == second.Spec.NodeName {
		t.Errorf("both pods run on %s, want two nodes", first.Spec.NodeName)
	}
	has(t, r.inNetwork(first, "ip", "neigh", "show", "dev", "net1"), "192.168.50.11 lladdr")
}

// removeMacvlanPlugin deletes that plugin from every node, so that only referencePlugins.enabled can provide it.
func (r *manualRig) removeMacvlanPlugin() {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		if _, err := node.Exec(r.t.Context(), "rm", "/opt/cni/bin/macvlan"); err != nil {
			r.t.Fatal(err)
		}
	}
}

// followWithOutput runs the sh blocks of a part of the manual. A block must print the text block that comes after it.
func (r *manualRig) followWithOutput(part manual.Part) {
	r.t.Helper()
	blocks := part.Blocks
	for i, block := range blocks {
		switch {
		case block.Language != "sh":
		case i+1 < len(blocks) && blocks[i+1].Language == "text":
			r.prints(block.Text, blocks[i+1].Text)
		default:
			r.run(block.Text)
		}
	}
}
