// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/facts"
)

// The lab's TestLANFaults produces this evidence with real packets.
func TestCausesFitTheEvidence(t *testing.T) {
	all := []string{macFilter, wrongVLAN, ipFilter, "br_netfilter", "MultiNetworkPolicy", "isolates its ports", "but not n2"}
	none := policyVerdict{certain: true}

	for name, tc := range map[string]struct {
		plugin    string
		neighbour Neighbour
		gateways  []bool // by node, whether it answers
		policy    policyVerdict
		want      []string
	}{
		"silence": {
			plugin:    "macvlan",
			neighbour: Silent,
			gateways:  []bool{false, false},
			policy:    none,
			want:      []string{macFilter, wrongVLAN},
		},
		"silence on ipvlan": {
			plugin:    "ipvlan",
			neighbour: Silent,
			gateways:  []bool{false, false},
			policy:    none,
			want:      []string{ipFilter, wrongVLAN},
		},
		"one silent port": {
			plugin:    "macvlan",
			neighbour: Silent,
			gateways:  []bool{true, false},
			policy:    none,
			want:      []string{macFilter, wrongVLAN, "but not n2"},
		},
		"only the gateway": {
			plugin:    "macvlan",
			neighbour: Silent,
			gateways:  []bool{true, true},
			policy:    none,
			want:      []string{"isolates its ports"},
		},
		"only broadcasts": {
			plugin:    "macvlan",
			neighbour: Heard,
			gateways:  []bool{false, false},
			policy:    none,
			want:      []string{macFilter},
		},
		"only ARP": {
			plugin:    "macvlan",
			neighbour: Answers,
			gateways:  []bool{true, true},
			policy:    none,
			want:      []string{ipFilter},
		},
		"only ARP on bridges": {
			plugin:    "bridge",
			neighbour: Answers,
			gateways:  []bool{true, true},
			policy:    none,
			want:      []string{ipFilter, "br_netfilter"},
		},
		"a policy": {
			plugin:    "bridge",
			neighbour: Answers,
			gateways:  []bool{true, true},
			policy:    policyVerdict{[]string{"ns/p"}, true},
			want:      []string{"MultiNetworkPolicy"},
		},
		"unreadable policies": {
			plugin:    "macvlan",
			neighbour: Answers,
			gateways:  []bool{true, true},
			policy:    policyVerdict{},
			want:      []string{ipFilter, "MultiNetworkPolicy"},
		},
		"one node":         {plugin: "macvlan", gateways: []bool{false}, policy: none, want: []string{macFilter, wrongVLAN}},
		"one healthy node": {plugin: "macvlan", gateways: []bool{true}, policy: none},
	} {
		c := &check{plugin: facts.Plugin(tc.plugin)}
		nodes := []string{"n1", "n2"}
		for i, answers := range tc.gateways {
			m := &member{Name: nodes[i], policy: tc.policy}
			m.Gateways = []Gateway{{IP: netip.MustParseAddr("192.0.2.1"), Answers: answers}}
			if len(tc.gateways) > 1 {
				m.paths = []Path{{From: nodes[i], To: nodes[1-i], Neighbour: tc.neighbour}}
			}
			c.members = append(c.members, m)
		}

		got := c.report().Problems
		wrong := func(cause string) bool {
			return strings.Contains(strings.Join(got, ""), cause) != slices.Contains(tc.want, cause)
		}
		if len(got) != min(1, len(tc.want)) || slices.ContainsFunc(all, wrong) {
			t.Errorf("%s: got %q, want exactly the causes %q", name, got, tc.want)
		}
	}
}

func TestCausesOfLostIPv6(t *testing.T) {
	v4, v6, other := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("fd00::2")
	const iptables, ip6tables = "iptables -I FORWARD", "ip6tables -I FORWARD"
	all := []string{"IPv4 works", iptables, ip6tables, wrongVLAN, ipv6Filter}
	for name, tc := range map[string]struct {
		plugin string
		first  Path      // to the same node
		lost   Neighbour // the evidence for the IPv6 path
		want   []string
	}{
		"only IPv6 is dropped":     {"bridge", Path{IP: v4, Reachable: true}, Silent, []string{"IPv4 works", ip6tables, ipv6Filter}},
		"ICMPv6 passes":            {"bridge", Path{IP: v4, Reachable: true}, Answers, []string{"IPv4 works", ip6tables, ipv6Filter}},
		"macvlan has no chain":     {"macvlan", Path{IP: v4, Reachable: true}, Silent, []string{"IPv4 works", ipv6Filter}},
		"both chains drop":         {"bridge", Path{IP: v4, Neighbour: Answers}, Silent, []string{ip6tables, ipv6Filter}},
		"both drop only UDP":       {"bridge", Path{IP: v4, Neighbour: Answers}, Answers, []string{ip6tables}},
		"the link carries nothing": {"bridge", Path{IP: v4, Neighbour: Silent}, Silent, []string{wrongVLAN}},
		"a second IPv6 range":      {"bridge", Path{IP: other, Reachable: true}, Silent, []string{wrongVLAN, ip6tables}},
	} {
		lost := Path{From: "n1", To: "n2", IP: v6, Neighbour: tc.lost}
		tc.first.To = "n2"
		from := &member{Name: "n1", paths: []Path{tc.first, lost}, policy: policyVerdict{certain: true}}
		from.IPs = []netip.Addr{tc.first.IP.Prev(), v6.Prev()}
		c := &check{plugin: facts.Plugin(tc.plugin), members: []*member{from, {Name: "n2"}}}
		got := c.cause(from, lost)
		if slices.ContainsFunc(all, func(part string) bool { return strings.Contains(got, part) != slices.Contains(tc.want, part) }) {
			t.Errorf("%s: got %q, want exactly %q", name, got, tc.want)
		}
	}
}
