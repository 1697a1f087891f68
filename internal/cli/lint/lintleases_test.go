// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"strings"
	"testing"
)

func TestLintAddressSpacesAndClaims(t *testing.T) {
	const persistent = `"allowPersistentIPs":true,`
	plugin := func(ipam, keys string) string {
		return `"type":"macvlan","master":"eth1","ipam":{"type":"` + ipam + `","range":"10.0.0.0/24"` + keys + `}`
	}
	leased, old := plugin("weft-ipam", ""), nadDoc("old", plugin("whereabouts", ""))
	for _, test := range [][2]string{
		{nadDoc("vms", `"name":"vms",`+persistent+leased), ""},
		{nadDoc("vms", `"name":"vms",`+persistent+`"plugins":[{`+persistent+leased+`}]`), ""},
		{nadDoc("vms", persistent+leased), "default/vms: spec.config name: is missing"},
		{nadDoc("vms", `"name":"vms","plugins":[{`+persistent+leased+`}]`), "spec.config plugins[0].allowPersistentIPs: is not read"},
		{old + nadDoc("copy", plugin("whereabouts", "")), ""},
		{nadDoc("low", plugin("whereabouts", `,"exclude":["10.0.0.128/25"]`)) + nadDoc("high", plugin("weft-ipam", `,"exclude":["10.0.0.0/25"]`)), ""},
		{old + nadDoc("named", plugin("whereabouts", `,"network_name":"x"`)), "pods can get the same address"},
	} {
		got := lintText(t, "f.yaml", test[0])
		if want := test[1]; len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("%sgot %q, want only %q", test[0], got, want)
		}
	}
}
