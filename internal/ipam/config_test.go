// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func parseMembers(members, flat string) (*Config, error) {
	return Parse([]byte(`{"ipam":{"type":"weft-ipam",`+members+`}}`), []byte(flat))
}

func problemFields(all []Problem) string {
	var fields []string
	for _, p := range all {
		fields = append(fields, strings.TrimPrefix(p.Field, "ipam."))
	}
	return strings.Join(fields, " ")
}

func showRanges(ranges []Range, static []Address) string {
	var all []string
	for _, r := range ranges {
		if r.Requested.IsValid() {
			r.Usable = Set{only(r.Requested)}
		}
		all = append(all, fmt.Sprintf("%s/%d via %s", Set(r.Usable), r.Subnet.Bits(), r.Gateway))
	}
	for _, a := range static {
		all = append(all, fmt.Sprintf("static %s via %s", a.Address, a.Gateway))
	}
	return strings.ReplaceAll(strings.Join(all, "; "), " via invalid IP", "")
}

const (
	lan         = `"range":"10.0.0.0/24"`
	whereabouts = `,"type":"whereabouts"`
	allLAN      = "10.0.0.1-10.0.0.254/24"
)

var validConfigs = []struct{ members, want, warnings string }{
	{`"Range":"10.0.0.77/24"`, allLAN, ""},
	{`"range":"010.000.00.010-10.0.0.020/024"`, "10.0.0.10-10.0.0.20/24", ""},
	{`"range":"10.0.0.0-10.0.0.255/24","range_start":"10.0.0.9"` + whereabouts, allLAN, "range"},
	{`"range":"::ffff:10.0.0.0/120"`, allLAN, ""},
	{`"range":"255.255.255.252/30"`, "255.255.255.253-255.255.255.254/30", ""},
	{`"range":"fd00:0000::/64","exclude":["fd00::/65"]`, "fd00::8000:0:0:0-fd00::ffff:ffff:ffff:fffe/64", ""},
	{lan + `,"range_start":"10.0.0.9","range_end":"10.0.0.9"`, "10.0.0.9/24", ""},
	{lan + `,"range_start":"10.0.1.9","range_end":"fd00::1"` + whereabouts, allLAN, "range_start range_end"},
	{lan + `,"range_start":"10.0.0.9","range_end":"10.0.0.8"` + whereabouts, "10.0.0.9-10.0.0.254/24", "range_end"},
	{lan + `,"type":"whereabouts","range_start":"x"`, allLAN, "range_start"},
	{lan + `,"exclude":["10.0.0.200/25","10.0.0.2","::/0"]`, "10.0.0.1,10.0.0.3-10.0.0.127/24", "exclude[2]"},
	{`"ipRanges":[{"range":"fd00::/126"}],"gateway":"10.0.0.1",` + lan, "10.0.0.2-10.0.0.254/24 via 10.0.0.1; fd00::1-fd00::2/126", ""},
	// Gateways and next hops
	{`"ipRanges":[{` + lan + `,"gateway":"10.0.0.1"},{"range":"fd00::/126","gateway":"fd00::2"}]`, "10.0.0.2-10.0.0.254/24 via 10.0.0.1; fd00::1/126 via fd00::2", ""},
	{`"ipRanges":[{` + lan + `,"gateway":"10.0.0.1"}],"gateway":"10.0.0.2"`, "10.0.0.3-10.0.0.254/24 via 10.0.0.1", ""},
	{`"ipRanges":[{` + lan + `,"gateway":"10.0.0.1"}]` + whereabouts, "10.0.0.2-10.0.0.254/24", "ipRanges[0].gateway"},
	{lan + `,"ipRanges":[{"range":"fd00::/126"}],"routes":[{"dst":"::/0","gw":"fd00::1"},{"dst":"10.9.0.0/16","gw":"10.0.0.254"}]`, "10.0.0.1-10.0.0.253/24; fd00::2/126", ""},
	{`"ranges":[[{"subnet":"10.0.0.0/24"}]],"gateway":"10.0.0.254"`, "10.0.0.2-10.0.0.253/24 via 10.0.0.1", "gateway"},
	// Limits apply wherever they are written
	{`"ipRanges":[{` + lan + `},{"range":"fd00::/126"}],"exclude":["10.0.0.0/25"]`, "10.0.0.128-10.0.0.254/24; fd00::1-fd00::2/126", ""},
	{lan + `,"ipRanges":[{"range":"fd00::/126","exclude":["10.0.0.1"]}],"exclude":["fd00::1"]`, "10.0.0.2-10.0.0.254/24; fd00::2/126", ""},
	{`"ranges":[[{"subnet":"10.0.0.0/24","exclude":["10.0.0.2"]}]],"exclude":["10.0.0.254"]`, "10.0.0.3-10.0.0.253/24 via 10.0.0.1", ""},
	{`"ipRanges":[{` + lan + `},{"range":"fd00::/126"}],"range_end":"10.0.0.9"`, "10.0.0.1-10.0.0.9/24; fd00::1-fd00::2/126", ""},
	{lan + `,"rangeStart":"10.0.0.200","range_end":"10.0.0.216","rangeEnd":"10.0.0.216"`, "10.0.0.200-10.0.0.216/24", ""},
	{lan + `,"rangeStart":"10.0.0.200"` + whereabouts, allLAN, "rangeStart"},
	{`"ipRanges":[{` + lan + `}],` + lan, allLAN + "; " + allLAN, "ipRanges[0].range"},
	{lan + `,"gateway":"10.9.0.1"`, allLAN + " via 10.9.0.1", "gateway"},
	{lan + `,"addresses":[{"address":"10.0.0.2/24","gateway":"10.0.0.1"}]`, "10.0.0.3-10.0.0.254/24; static 10.0.0.2/24 via 10.0.0.1", ""},
	{lan + `,"node_slice_size":"/28","enable_overlapping_ranges":false,"name":""`, allLAN, "name node_slice_size enable_overlapping_ranges"},
	{lan + `,"type":"whereabouts","node_slice_size":"28","exclude":["10.0.0.0/25"]`, "10.0.0.128-10.0.0.254/24", "node_slice_size"},
	{lan + `,"kubernetes":{},"datastore":"","etcd_host":"","leader_retry_period":1,"log_file":"","reconciler_cron_expression":"","sleep_for_race":1,"dns":null`, allLAN, ""},
}

func TestParseRanges(t *testing.T) {
	for _, test := range validConfigs {
		c, err := parseMembers(test.members, "")
		if err != nil {
			t.Errorf("parse %s: %v", test.members, err)
		} else if got := showRanges(c.Ranges, c.Static); got != test.want || problemFields(c.Warnings) != test.warnings {
			t.Errorf("%s:\ngot  %s, %v\nwant %s, %s", test.members, got, c.Warnings, test.want, test.warnings)
		}
	}
}

// Without a gateway from IPAM, the bridge plugin gives the subnet's first address to the bridge, and
// ptp fails.
func TestHostAddressIsNotAllocated(t *testing.T) {
	const dual = lan + `,"gateway":"10.0.0.254","ipRanges":[{"range":"fd00::/126"}]`
	for _, test := range [][3]string{
		{`"type":"bridge","isGateway":true`, lan, "10.0.0.2-10.0.0.254/24 via 10.0.0.1"},
		{`"type":"bridge","isDefaultGateway":true`, dual, "10.0.0.1-10.0.0.253/24 via 10.0.0.254; fd00::2/126 via fd00::1"},
		{`"type":"ptp"`, lan, "10.0.0.2-10.0.0.254/24 via 10.0.0.1"},
		{`"type":"other","gateway":"10.0.0.1"`, lan, "10.0.0.2-10.0.0.254/24"},
		{`"type":"bridge"`, lan, allLAN},
		{`"type":"other","isGateway":"yes"`, lan, allLAN},
	} {
		c, err := Parse([]byte(`{`+test[0]+`,"ipam":{"type":"weft-ipam",`+test[1]+`}}`), nil)
		if err != nil {
			t.Errorf("parse %s: %v", test[0], err)
		} else if got := showRanges(c.Ranges, nil); got != test[2] {
			t.Errorf("%s:\ngot  %s\nwant %s", test[0], got, test[2])
		}
	}
}

func TestErrorsNameTheField(t *testing.T) {
	for _, test := range [][2]string{
		{`"cidr":"10.0.0.0/24"`, "range cidr"},
		{`"range":24,"cidr":""`, "range cidr"},
		{`"subnet":"10.0.0.128/24"`, "subnet"},
		{`"ranges":[{"subnet":"10.0.0.0/24"},[]]`, "ranges[0] ranges[1]"},
		{`"ranges":[[{"subnet":"10.0.0.0/24"},{"subnet":"fd00::/64"}]]`, "ranges[0][1].subnet"},
		{`"ranges":[[{"subnet":"10.0.0.0/24"},{"subnet":"10.0.0.0/25"}]]`, "ranges[0][1].subnet"},
		{`"ipRanges":[{` + lan + `,"gateway":"fd00::1"}]`, "ipRanges[0].gateway"},
		// Each of these would otherwise enlarge the range.
		{lan + `,"range_start":"10.0.1.9","rangeEnd":"fd00::1"`, "range_start rangeEnd"},
		{lan + `,"range_start":"10.0.0.9","range_end":"10.0.0.8"`, "range_end"},
		{lan + `,"range_start":"10.0.0.255"`, "range_start"},
		{lan + `,"range_start":"10.0.0.9","rangeStart":"10.0.0.10"`, "rangeStart"},
		{lan + `,"subnet":"10.0.0.0/25"`, "subnet"},
		{`"range":"10.0.0.120-10.0.0.100/24"`, "range"},
		{`"range":"10.0.0.1-10.0.0.99/24","range_start":"10.0.0.9"`, "range_start"},
		{`"ipRanges":[{` + lan + `}],"range_start":"10.0.1.9"`, "range_start"},
		{lan + `,"excludes":[],"exlude":[],"range-start":"","rangeEdn":"","gw":"","gatway":""`, "excludes exlude range-start rangeEdn gw gatway"},
		{`"ipRanges":[{` + lan + `,"end":"10.0.0.9"}]`, "ipRanges[0].end"},
		{lan + `,"exclude":["10.0.0.1"],"Exclude":["10.0.0.2"]`, "Exclude"},
		{lan + `},"exclude":["10.0.0.1"],"other":{"a":1`, "exclude"},
		{`"range":24`, "range"},
		{`"range":"10.0.0.0"`, "range"},
		{`"range":"10.0.0.0/31"`, "range"},
		{`"range":"10.0.0.0/33"`, "range"},
		{`"range":"fd00::/127"`, "range"},
		{`"range":"fe80::%eth0/64"`, "range"},
		{`"range":"10.0.1.1-10.0.0.9/24"`, "range"},
		{lan + `,"exclude":["10.0.0.0/8"]`, "range"},
		{lan + `,"exclude":"10.0.0.1"`, "exclude"},
		{lan + `,"exclude":[` + strings.Repeat(`"",`, maxExcludes) + `""]`, "exclude"},
		{lan + `,"order":"highest","gateway":"x","range_end":"10.0.0.256"`, "order gateway range_end"},
		{lan + `,"sticky":"true"`, "sticky"},
		{lan + `,"dns":{"search":"x"}`, "dns.search"},
		{lan + `,"network_name":"` + strings.Repeat("x", maxSpace+1) + `"`, "network_name"},
		{lan + `,"routes":[{"dst":"::/0","gw":"x"},null,1]`, "routes[0].gw routes[1].dst routes[2]"},
		{lan + `,"addresses":[{"address":"10.0.0.1"}]`, "addresses[0].address"},
		{`"ipRanges":[{"range":1},{` + lan + `,"exclude":["10.0.0.1-10.0.0.5"]},null]`, "ipRanges[0].range ipRanges[2].range ipRanges[1].exclude[0]"},
	} {
		if _, err := parseMembers(test[0], ""); problemFields(Problems(err)) != test[1] {
			t.Errorf("%.100s: got %v, want errors in %s", test[0], err, test[1])
		}
	}
}

func TestFlatFileFillsEmptyKeys(t *testing.T) {
	flat, err := TrimFlatFile([]byte(`{"range":"10.9.0.0/24","exclude":["10.0.0.0/25"],"network_name":"n","sticky":true,
		"routes":[{"dst":"::/0","mtu":1300}],"dns":{"domain":"flat","search":["s"]},"enable_overlapping_ranges":false}`))
	require.NoError(t, err)
	c, err := parseMembers(lan+`,"type":"whereabouts","exclude":[],"dns":{"domain":"own"}`, string(flat))
	require.NoError(t, err)
	r, err := c.Request(nil, nil)
	got := fmt.Sprintf("%s %s %s %s %s", showRanges(r.Ranges, nil), r.Space, r.Order, r.Routes, r.DNS)
	const want = `10.0.0.128-10.0.0.254/24 n lowest [{"dst":"::/0","mtu":1300}] {"domain":"own","search":["s"]}`
	require.NoError(t, err)
	assert.Equal(t, want, got)
	assert.True(t, c.Overlapping, "c.Overlapping")
	assert.True(t, r.Sticky, "r.Sticky")
	assert.True(t, r.Whereabouts, "r.Whereabouts")
}

func TestRequestedAddresses(t *testing.T) {
	c, err := parseMembers(lan+`,"ipRanges":[{"range":"10.0.0.0/29"}]`, "")
	if err != nil {
		t.Fatal(err)
	}
	const second = "; 10.0.0.1-10.0.0.6/29"
	for _, test := range []struct{ ips, gateways, want string }{
		{"10.0.0.1 10.0.0.1/24", "", "10.0.0.1/24; 10.0.0.2-10.0.0.6/29"},
		{"10.0.0.50/24 10.0.0.51", "", "10.0.0.50/24" + second + "; 10.0.0.51/24"},
		{"10.0.0.50", "10.0.0.99", "10.0.0.50/24 via 10.0.0.99" + second},
		{"10.9.0.5/16", "10.9.0.1", allLAN + second + "; 10.9.0.5/16 via 10.9.0.1"},
		{"", "10.0.0.1", "10.0.0.2-10.0.0.254/24; 10.0.0.2-10.0.0.6/29"},
		{"10.0.0.1/24", "10.0.0.1", ""},
		{"10.9.0.5", "", ""},
		{"10.9.0.0/16", "", ""},
		{"10.0.0.255/24", "", ""},
		{"10.9.0.0/31", "", allLAN + second + "; 10.9.0.0/31"},
		{"x", "", ""},
		{"", "x", ""},
		{"", "", allLAN + second},
	} {
		r, err := c.Request(strings.Fields(test.ips), strings.Fields(test.gateways))
		if got := showRanges(r.Ranges, r.Static); got != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
	}
}

func TestRequestedRouterAddresses(t *testing.T) {
	const route = `,"routes":[{"dst":"10.9.0.0/16","gw":"10.0.0.1"}]`
	const others = "10.0.0.2-10.0.0.254/24"
	for _, test := range []struct{ plugin, members, ips, want string }{
		{"", route, "10.0.0.1", "10.0.0.1/24"},
		{"", route, "10.0.0.1/24", "10.0.0.1/24"},
		{"", route, "10.0.0.9 10.0.0.1", "10.0.0.9/24; 10.0.0.1/24"},
		{"", route + `,"exclude":["10.0.0.1"]`, "10.0.0.1/24", others + "; 10.0.0.1/24"},
		{"", route + `,"exclude":["10.0.0.1"]`, "10.0.0.1", ""},
		{"", route + `,"range_start":"10.0.0.2"`, "10.0.0.1", ""},
		{"", route + `,"gateway":"10.0.0.1"`, "10.0.0.1/24", others + " via 10.0.0.1; 10.0.0.1/24"},
		{`"type":"bridge","isGateway":true,`, route, "10.0.0.1/24", ""},
		{`"type":"ptp",`, "", "10.0.0.1/24", ""},
	} {
		all, err := ParseNetwork([]byte(`{`+test.plugin+`"ipam":{"type":"weft-ipam",`+lan+test.members+`}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		r, err := all[0].Request(strings.Fields(test.ips), nil)
		if got := showRanges(r.Ranges, r.Static); got != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%+v: got %s, %v", test, got, err)
		}
		if next, _ := all[0].Request(nil, nil); next.Ranges[0].Contains(netip.MustParseAddr("10.0.0.1")) {
			t.Errorf("%+v: the next pod may be given the router's address", test)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, test := range validConfigs {
		f.Add(test.members)
	}
	f.Add(zones)
	f.Fuzz(func(t *testing.T, members string) {
		c, err := parseMembers(members, "")
		if err != nil {
			assert.NotEmpty(t, Problems(err), "error without a problem: %v", err)
			return
		}
		for _, r := range c.Ranges {
			all := Span(r.Subnet)
			if all.Last.Is4() {
				all.Last = all.Last.Prev()
			}
			isRouter := slices.ContainsFunc(c.Routers, func(o Router) bool { return r.Contains(o.Addr) })
			assert.NotZero(t, r.Size(), "range %+v", r)
			assert.False(t, r.Contains(r.Gateway), "range %+v", r)
			assert.False(t, isRouter, "range %+v", r)
			assert.Empty(t, Set(r.Usable).Subtract(Set{{all.First.Next(), all.Last}}), "range %+v", r)
		}
	})
}
