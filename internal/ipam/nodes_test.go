// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

const zones = `"ranges":[[
{"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}},
{"nodes":{"zone":"b"},"use":{"subnet":"10.2.0.0/24","rangeEnd":"10.2.0.99","gateway":"10.2.0.254"}},
{"nodes":{"zone":"b","rack":"7"},"use":{"range":"10.2.0.100-10.2.0.199/24","gateway":"10.2.0.254"}}
],[{"subnet":"fd00::/126"}]],
"exclude":["10.1.0.128/25"],
"routes":[{"dst":"10.0.0.0/8"},{"nodes":{"zone":"a"},"use":{"dst":"0.0.0.0/0","gw":"10.1.0.2","mtu":1300}}]`

func labelsOf(text string) map[string]string {
	labels := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		labels[key] = value
	}
	return labels
}

func TestNodeGetsItsOwnRangesAndRoutes(t *testing.T) {
	c, err := parseMembers(zones, "")
	if err != nil || len(c.Warnings) > 0 {
		t.Fatal(c, err)
	}
	const v6, common = "; fd00::2-fd00::3/126 via fd00::1 ", `[{"dst":"10.0.0.0/8"}`
	const routesA = common + `,{"dst":"0.0.0.0/0","gw":"10.1.0.2","mtu":1300}]`

	for _, test := range []struct{ labels, ips, want string }{
		{"zone=a other=x", "", "10.1.0.3-10.1.0.127/24 via 10.1.0.1" + v6 + routesA},
		{"zone=b", "", "10.2.0.1-10.2.0.99/24 via 10.2.0.254" + v6 + common + "]"},
		{"zone=b rack=7", "", "10.2.0.1-10.2.0.199/24 via 10.2.0.254" + v6 + common + "]"},
		{"zone=a", "10.1.0.9", "10.1.0.9/24 via 10.1.0.1" + v6 + routesA},
		{"zone=b", "10.2.0.200/24", "10.2.0.1-10.2.0.99/24 via 10.2.0.254; fd00::2-fd00::3/126 via fd00::1; 10.2.0.200/24 " + common + "]"},
		{"zone=a", "10.2.0.9", `10.2.0.9 belongs to the nodes with "zone=b"`},
		{"zone=a", "10.2.0.200/24", `10.2.0.200 belongs to the nodes with "zone=b"`},
		{"zone=b", "10.1.0.2", `10.1.0.2 belongs to the nodes with "zone=a"`}, // a next hop
		{"zone=b", "10.2.0.100/24", `10.2.0.100 belongs to the nodes with "rack=7,zone=b"`},
		{"zone=c", "", `ipam.ranges[0]: has no range for this node, which has "zone=c", no label "rack"; ` +
			`the ranges are for "zone=a", "zone=b", "rack=7,zone=b"`},
		{"", "", `ipam.ranges[0]: has no range for this node, which has no label "rack", no label "zone"`},
	} {
		var r Request
		own, err := c.ForNode(labelsOf(test.labels))
		if err == nil {
			r, err = own.Request(strings.Fields(test.ips), nil)
		}
		got := showRanges(r.Ranges, nil) + " " + string(r.Routes)
		if err != nil {
			got = err.Error()[:min(len(err.Error()), len(test.want))]
		}
		if got != test.want {
			t.Errorf("%s requesting %q:\ngot  %s (%v)\nwant %s", test.labels, test.ips, got, err, test.want)
		}
	}

	if _, err := c.Request(nil, nil); err == nil {
		t.Error("got a request with the ranges of all nodes, want an error")
	}
	var pools []string
	for _, p := range c.Pools() {
		pools = append(pools, fmt.Sprint(p.Subnet, " ", p.Nodes, " ", p.Usable.Size()))
	}
	if got, want := strings.Join(pools, "; "), "10.1.0.0/24 zone=a 125; 10.2.0.0/24 zone=b 99; 10.2.0.0/24 rack=7,zone=b 100; fd00::/126  2"; got != want {
		t.Errorf("got the pools %s, want %s", got, want)
	}
}

func TestMatchingMembersFormOnePool(t *testing.T) {
	c, err := parseMembers(`"ranges":[[{"nodes":{"gpu":""},"use":{"subnet":"10.1.0.0/24"}},{"subnet":"10.2.0.0/23"}]]`, "")
	if err != nil {
		t.Fatal(err)
	}
	for labels, size := range map[string]uint64{"gpu=": 253 + 509, "gpu=x": 509, "": 509} {
		own, err := c.ForNode(labelsOf(labels))
		if err != nil {
			t.Fatal(err)
		}
		got := own.Ranges[0].Address(netip.MustParseAddr("10.2.0.9"))
		if own.Ranges[0].Size() != size || fmt.Sprint(got) != "{10.2.0.9/23 10.2.0.1}" {
			t.Errorf("%s: got %d addresses and %v, want %d and the member's own gateway", labels, own.Ranges[0].Size(), got, size)
		}
	}
}

func TestMistakesWithNodes(t *testing.T) {
	const a, b = `{"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}}`, `{"nodes":{"zone":"b"},"use":{"subnet":"10.2.0.0/24"}}`
	for _, test := range []struct{ members, errors, warnings string }{
		// Earlier releases would use these on every node.
		{`"ranges":[[{"subnet":"10.1.0.0/24","nodes":{"zone":"a"}}]]`, "ranges[0][0]", ""},
		{`"ranges":[[{"subnet":"10.1.0.0/24","nodes":{"zone":"a"},"use":{"gateway":"10.1.0.9"}}]]`, "ranges[0][0]", ""},
		{lan + `,"routes":[{"dst":"10.0.0.0/8","nodes":{"zone":"a"}}]`, "routes[0]", ""},
		{`"ipRanges":[{` + lan + `,"nodes":{"zone":"a"}}]`, "ipRanges[0].nodes", ""},
		{lan + `,"nodes":{"zone":"a"}`, "nodes", ""},

		{`"ranges":[[{"node":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}}]]`, "ranges[0][0]", ""},
		{`"ranges":[[{"nodes":{},"use":{"subnet":"10.1.0.0/24"}}]]`, "ranges[0][0]", ""},
		{`"ranges":[[{"nodes":"zone=a","use":{"subnet":"10.1.0.0/24"}}]]`, "ranges[0][0].nodes", ""},
		{`"ranges":[[{"nodes":{"zone":"a"},"use":null}]]`, "ranges[0][0]", ""},
		{`"ranges":[[{"nodes":{"zone":"a"},"use":` + a + `}]]`, "ranges[0][0].use", ""},
		{`"ranges":[[{"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.1/24"}}]]`, "ranges[0][0].use.subnet", ""},
		{`"ranges":[[` + a + `,` + a + `]]`, "ranges[0][1].use.subnet", ""},
		{lan + `,"routes":[{"nodes":{"zone":"a"},"use":{"dst":"x"}}]`, "routes[0].use.dst", ""},
		{`"ranges":[[` + a + `,` + b + `]],"routes":[{"dst":"10.0.0.0/8","gw":"10.1.0.1"}]`, "", "routes[0].gw"},
		{`"ranges":[[` + a + `,` + b + `]],"exclude":["10.2.0.0/24"]`, "", "ranges[0][1].use.subnet"},
	} {
		c, err := parseMembers(test.members, "")
		if got := problemFields(Problems(err)); got != test.errors || err == nil && problemFields(c.Warnings) != test.warnings {
			t.Errorf("%s: got %v, %v; want errors in %q and warnings in %q", test.members, c, err, test.errors, test.warnings)
		}
	}
}

func TestListHasUpTo1024Members(t *testing.T) {
	var members []string
	for i := range maxMembers + 1 {
		members = append(members, fmt.Sprintf(`{"nodes":{"rack":"%d"},"use":{"subnet":"10.%d.%d.0/24"}}`, i, i/256, i%256))
	}
	if _, err := parseMembers(`"ranges":[[`+strings.Join(members, ",")+`]]`, ""); problemFields(Problems(err)) != "ranges[0]" {
		t.Errorf("got %v for %d members, want an error", err, len(members))
	}
	c, err := parseMembers(`"ranges":[[`+strings.Join(members[:1024], ",")+`]]`, "")
	if err != nil {
		t.Fatal(err)
	}
	if own, err := c.ForNode(labelsOf("rack=1023")); err != nil || showRanges(own.Ranges, nil) != "10.3.255.2-10.3.255.254/24 via 10.3.255.1" {
		t.Errorf("got %v, %v; want the last member", own, err)
	}
}
