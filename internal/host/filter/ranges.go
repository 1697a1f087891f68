// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package filter

import (
	"net/netip"
	"slices"
)

// Range is a range of addresses of one IP family, including both ends.
type Range struct{ From, To netip.Addr }

// Ranges is a set of addresses. Its elements are sorted, and neither overlap nor touch.
type Ranges []Range

// RangeOf returns the addresses of a prefix.
func RangeOf(p netip.Prefix) Range {
	first := p.Masked().Addr()
	bytes := first.AsSlice()
	for bit := p.Bits(); bit < first.BitLen(); bit++ {
		bytes[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(bytes)
	return Range{first, last}
}

// Everywhere returns all addresses of both families.
func Everywhere() Ranges {
	return Ranges{RangeOf(netip.PrefixFrom(netip.IPv4Unspecified(), 0)), RangeOf(netip.PrefixFrom(netip.IPv6Unspecified(), 0))}
}

// Join returns the union of any ranges. It reuses their slice.
func Join(all []Range) Ranges {
	slices.SortFunc(all, func(a, b Range) int { return a.From.Compare(b.From) })
	joined := all[:0]
	for _, r := range all {
		if n := len(joined) - 1; n < 0 || (joined[n].To.Less(r.From) && joined[n].To.Next() != r.From) {
			joined = append(joined, r)
		} else if joined[n].To.Less(r.To) {
			joined[n].To = r.To
		}
	}
	return joined
}

// Without returns the addresses of r that are not in holes.
func (r Range) Without(holes Ranges) (rest Ranges) {
	for _, hole := range holes {
		if hole.To.Less(r.From) || r.To.Less(hole.From) {
			continue
		}
		if r.From.Less(hole.From) {
			rest = append(rest, Range{r.From, hole.From.Prev()})
		}
		if !hole.To.Less(r.To) {
			return rest
		}
		r.From = hole.To.Next()
	}
	return append(rest, r)
}

// Contains reports whether the set has an address.
func (rs Ranges) Contains(addr netip.Addr) bool {
	i, _ := slices.BinarySearchFunc(rs, addr, func(r Range, addr netip.Addr) int { return r.To.Compare(addr) })
	return i < len(rs) && !addr.Less(rs[i].From)
}
