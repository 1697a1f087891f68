// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// examples joins files of the directory examples.
func examples(t *testing.T, names ...string) string {
	t.Helper()
	var all []string
	for _, name := range names {
		text, err := os.ReadFile("../../../examples/" + name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, string(text))
	}
	return strings.Join(all, "---\n")
}

func TestExplainShowsClaims(t *testing.T) {
	claim := examples(t, "device-claim.yaml")
	edited := func(old, with string) string { return strings.Replace(claim, old, with, 1) }
	twoPods := examples(t, "cluster/sriov-pool.yaml", "cluster/sriov.yaml", "cluster/dpdk.yaml")

	for name, c := range map[string]struct {
		text, pod, want, absent string
		faulty                  bool
	}{
		"merged": {text: claim, absent: "plugins", want: "request net: 1 device of class jumbo-vfs pool vfs deviceManagers: [sr-iov], pfNames: [ens1f0] " +
			"mtu 9000 set by the class podIfName net1 set by the claim vlan 200 set by the claim; the class has 100"},
		"cancelled":      {text: edited("vlan: 200", "vlan: 0"), want: "mtu 9000", absent: "vlan"},
		"all":            {text: edited("ClassName: jumbo-vfs", "ClassName: jumbo-vfs, allocationMode: All"), want: "request net: all devices"},
		"misspelt pool":  {text: edited(`"vfs"`, `"vf"`), want: "pool vf no driver configuration in the input"},
		"invalid claim":  {text: edited("vlan: 200", "vlan: 5000"), want: "[invalid-claim-parameters]", absent: "set by", faulty: true},
		"invalid class":  {text: edited("vlan: 100", "vlan: 5000"), want: "fault: DeviceClass jumbo-vfs", faulty: true},
		"unknown class":  {text: examples(t, "cluster/sriov.yaml"), want: "pool unknown the class is not in the input ipamNetwork fabric"},
		"no parameters":  {text: rdmaObjects("requests: [" + exactly("a", "whole", "count: 2") + "]"), want: "2 devices of class whole pool whole"},
		"another driver": {text: examples(t, "cluster/gpu-rails.yaml"), want: "gpu.nvidia.com pool unknown the class is not in the input request nic1"},
		"one pod":        {text: twoPods, pod: "default/testpmd", want: "used by testpmd", absent: "fabric"},
		"missing": {
			text: strings.Replace(twoPods, "TemplateName: vfio", "TemplateName: other", 1),
			want: "ResourceClaimTemplate default/other is not in the input used by testpmd",
		},
	} {
		e, err := loadText(t, c.text).Explain(t.Context(), c.pod, "")
		require.NoError(t, err)
		var out strings.Builder
		require.NoError(t, e.WriteTable(&out))
		got := strings.Join(strings.Fields(out.String()), " ")
		assert.Contains(t, got, c.want, name)
		if c.absent != "" {
			assert.NotContains(t, got, c.absent, name)
		}
		assert.Equal(t, c.faulty, e.Faulty(), name)
	}
}
