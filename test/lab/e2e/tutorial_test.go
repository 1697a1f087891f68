// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"regexp"
	"testing"
)

// Every step of docs/tutorial.md after the cluster exists works as written and prints what the page shows.
func TestTutorial(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth0")
	for _, node := range r.cp.Nodes() { // as on kind
		if _, err := node.Exec(t.Context(), "rm", "/opt/cni/bin/macvlan"); err != nil {
			t.Fatal(err)
		}
	}
	steps := r.between("tutorial.md", "2. Install Weft", "Clean up")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?").FindAllStringSubmatch(steps, -1) {
		if script, output := block[1], block[2]; output == "" {
			r.run(script)
		} else {
			r.prints(script, output)
		}
	}
	first, second := r.get("web-0"), r.get("web-1")
	if first.Spec.NodeName == second.Spec.NodeName {
		t.Errorf("both pods run on %s, want two nodes", first.Spec.NodeName)
	}
	has(t, r.inNetwork(first, "ip", "neigh", "show", "dev", "net1"), "192.168.50.11 lladdr")
}
