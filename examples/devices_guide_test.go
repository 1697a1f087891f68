// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package examples_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// A reader who pastes the manifests of these guides gets no finding. The lab has only stand-ins for some of
// their plugins.
func TestDeviceGuidesPassLint(t *testing.T) {
	const nad = "apiVersion: k8s.cni.cncf.io/v1\nkind: NetworkAttachmentDefinition\nmetadata: {name: variant}\nspec: {config: %q}\n"
	for _, guides := range [][]string{{"sriov.md", "dra.md", "dpdk.md", "rdma.md"}, {"dhcp.md"}} {
		var blocks []manual.Block
		for _, guide := range guides {
			blocks = append(blocks, manual.Page(t, "guides/"+guide).Blocks...)
		}
		var objects, inputs []string
		for _, b := range blocks {
			switch block := b.Text; {
			case strings.HasPrefix(block, "apiVersion:"):
				objects = append(objects, block)
			case strings.HasPrefix(block, `{"cniVersion"`): // replaces an earlier NAD's spec.config
				inputs = append(inputs, fmt.Sprintf(nad, block))
			}
		}
		if len(objects) == 0 || len(inputs) == 0 {
			t.Fatalf("%s has %d manifests and %d other configurations, want both", guides, len(objects), len(inputs))
		}
		for _, input := range append(inputs, strings.Join(objects, "---\n")) {
			cmd := weft(t.Context(), t, "lint", "-f", "-")
			cmd.Stdin = strings.NewReader(input)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), " 0 faults, 0 warnings") {
				t.Errorf("%s: want no finding, got %v:\n%s\nfor:\n%s", guides, err, out, input)
			}
		}
	}
}
