// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package examples_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/test/manual"
)

// The policy guide's firewall selects the VM of the KubeVirt guide, whose template has no labels.
func TestPolicyGuideFiltersTheExampleVM(t *testing.T) {
	const vm = "virtualmachine.fedora"
	policy := manual.Code(t, "guides/policy.md", "policy-for: vms")

	for _, row := range []struct {
		name, from, to, port string
		verdict              string
	}{
		{"SSH from the subnet", "192.168.60.5", vm, "22", "allowed"},
		{"another port", "192.168.60.5", vm, "80", "DENIED"},
		{"SSH from another subnet", "192.168.61.5", vm, "22", "DENIED"},
		{"a connection from the VM", vm, "192.168.60.5", "80", "allowed"},
	} {
		t.Run(row.name, func(t *testing.T) {
			cmd := weft(t.Context(), t, "explain", "traffic", row.from, row.to, "--port", row.port, "-f", "cluster/vm.yaml", "-f", "-")
			cmd.Stdin = strings.NewReader(policy)

			out, _ := cmd.CombinedOutput() // a denied connection exits with 1
			assert.Contains(t, string(out), " on default/vms: "+row.verdict+"\n")
		})
	}
}
