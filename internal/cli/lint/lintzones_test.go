// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/rule"
)

func TestZoneMistakes(t *testing.T) {
	entry := func(key, value, use string) string {
		return fmt.Sprintf(`{"nodes":{%q:%q},"use":{%s}}`, key, value, use)
	}
	zone := func(name, subnet string) string { return entry("example.com/zone", name, `"subnet":"`+subnet+`"`) }
	via := func(name, gw string) string {
		return entry("example.com/zone", name, `"dst":"192.0.2.0/24","gw":"`+gw+`"`)
	}
	a, b := zone("a", "10.1.0.0/24"), zone("b", "10.2.0.0/24")
	a6, b6 := zone("a", "fd01::/64"), zone("b", "fd02::/64")
	both := a + "," + b
	for _, c := range []struct{ name, ranges, routes, want string }{
		{"a set for each zone", a + "],[" + b, "", `ipam.ranges[1]: has no range for nodes with "example.com/zone=a"`},
		{"a zone without IPv6", both + "],[" + a6, "", `ipam.ranges[1]: has no range for nodes with "example.com/zone=b"`},
		{"comma in a value", zone("a,b", "10.1.0.0/24"), "", `ipam.ranges[0][0].nodes: "example.com/zone=a,b" is not a valid label`},
		{"value ends in a hyphen", zone("a-", "10.1.0.0/24"), "", "is not a valid label"},
		{"equals sign in a key", entry("zone=a", "", `"subnet":"10.1.0.0/24"`), "", "is not a valid label"},
		{"wildcard in a route", both, via("*", "10.1.0.1"), "ipam.routes[0].nodes: "},
		{"gateway of another zone", both, via("a", "10.2.0.1"), `ipam.routes[0].use.gw: 10.2.0.1 is in the subnet of nodes with "example.com/zone=b"`},

		{"a gateway for each zone", both, via("a", "10.1.0.1") + "," + via("b", "10.2.0.1"), ""},
		{"link-local gateway", both + "],[" + b6 + "," + a6, via("a", "fe80::1"), ""},
		{"IPv6 for all zones", both + `],[{"subnet":"fd00::/64"}`, via("a", "fd00::1"), ""},
		{"sets with different labels", a + "],[" + entry("rack", "", `"subnet":"fd00::/64"`), "", ""},
		{"zones share a subnet", entry("example.com/zone", "a", `"range":"10.1.0.2-10.1.0.9/24"`) + "," + entry("example.com/zone", "b", `"range":"10.1.0.10-10.1.0.19/24"`), via("b", "10.1.0.1"), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			wantOnly(t, macvlan("lan", "weft-ipam", `,"ranges":[[`+c.ranges+`]],"routes":[`+c.routes+`]`), rule.QuestionableIPAM, c.want)
		})
	}
}
