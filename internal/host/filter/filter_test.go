// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package filter_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/weftnet/weft/internal/host/filter"
)

// corners has addresses at both ends of both families, where Next and Prev overflow.
func corners() (all []netip.Addr) {
	for _, text := range []string{"0.0.0.0/29", "255.255.255.248/29", "::/125", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:fff8/125"} {
		p := netip.MustParsePrefix(text)
		for a := p.Addr(); p.Contains(a); a = a.Next() {
			all = append(all, a)
		}
	}
	return all
}

func TestRangesAgreeWithPrefixes(t *testing.T) {
	prefix := rapid.Custom(func(t *rapid.T) netip.Prefix {
		a := rapid.SampledFrom(corners()).Draw(t, "address")
		return netip.PrefixFrom(a, a.BitLen()-rapid.SampledFrom([]int{0, 1, 2, 3, a.BitLen()}).Draw(t, "host bits"))
	})
	rapid.Check(t, func(t *rapid.T) {
		block := prefix.Draw(t, "block")
		except := rapid.SliceOfN(prefix, 0, 5).Draw(t, "except")
		var ranges []filter.Range
		for _, p := range except {
			ranges = append(ranges, filter.RangeOf(p))
		}
		holes := filter.Join(ranges)
		rest := filter.RangeOf(block).Without(holes)
		for _, a := range corners() {
			excepted := slices.ContainsFunc(except, func(p netip.Prefix) bool { return p.Contains(a) })
			if holes.Contains(a) != excepted || rest.Contains(a) != (block.Contains(a) && !excepted) {
				t.Fatalf("%s is judged wrongly by the holes %v or the rest %v", a, holes, rest)
			}
		}
		for i := 1; i < len(holes); i++ {
			if !holes[i-1].To.Less(holes[i].From) || holes[i-1].To.Next() == holes[i].From {
				t.Fatalf("the ranges %v overlap or touch", holes)
			}
		}
	})
}

func TestRulesWithEqualPortsAreMerged(t *testing.T) {
	one := func(cidr string) filter.Ranges { return filter.Ranges{filter.RangeOf(netip.MustParsePrefix(cidr))} }
	web := []filter.Ports{{Protocol: 6, From: 80, To: 80}}
	side := filter.Side{Isolated: true, Allow: []filter.Allow{{Peers: one("10.0.0.0/25"), Ports: web}, {Peers: one("10.1.0.0/24")}, {Peers: one("10.0.0.128/25"), Ports: web}}}
	got := side.Merged()
	require.Len(t, got, 2)
	assert.Equal(t, one("10.0.0.0/24"), got[0].Peers)
	assert.Equal(t, web, got[0].Ports)
	assert.Nil(t, got[1].Ports)
	assert.Equal(t, one("10.0.0.0/25"), side.Allow[0].Peers, "merging changed the shared peers")
}
