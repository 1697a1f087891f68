// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLintAddressSpacesAndClaims(t *testing.T) {
	const persistent = `"allowPersistentIPs":true,`
	plugin := func(ipam, keys string) string {
		return `"type":"macvlan","master":"eth1","ipam":{"type":"` + ipam + `","range":"10.0.0.0/24"` + keys + `}`
	}
	leased := plugin("weft-ipam", "")
	old := nadDoc("old", plugin("whereabouts", ""))
	for _, c := range []struct{ name, input, want string }{
		{"persistent addresses", nadDoc("vms", `"name":"vms",`+persistent+leased), ""},
		{"persistent addresses in a chain", nadDoc("vms", `"name":"vms",`+persistent+`"plugins":[{`+persistent+leased+`}]`), ""},
		{"no name", nadDoc("vms", persistent+leased), "default/vms: spec.config name: is missing"},
		{"key only in the plugin", nadDoc("vms", `"name":"vms","plugins":[{`+persistent+leased+`}]`), "spec.config plugins[0].allowPersistentIPs: is not read"},
		{"two whereabouts networks", old + nadDoc("copy", plugin("whereabouts", "")), ""},
		{"disjoint by exclusion", nadDoc("low", plugin("whereabouts", `,"exclude":["10.0.0.128/25"]`)) + nadDoc("high", plugin("weft-ipam", `,"exclude":["10.0.0.0/25"]`)), ""},
		{"another network_name", old + nadDoc("named", plugin("whereabouts", `,"network_name":"x"`)), "pods can get the same address"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := lintText(t, "f.yaml", c.input)

			if c.want == "" {
				assert.Empty(t, got)
				return
			}
			require.Len(t, got, 1)
			assert.Contains(t, got[0], c.want)
		})
	}
}
