// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"encoding/binary"
	"math"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
)

// Span returns all addresses of a valid prefix.
func Span(p netip.Prefix) Interval {
	first := p.Masked().Addr()
	b := first.AsSlice()
	for bit := p.Bits(); bit < first.BitLen(); bit++ {
		b[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return Interval{first, last}
}

// Contains reports whether a is in the interval.
func (i Interval) Contains(a netip.Addr) bool { return !a.Less(i.First) && !i.Last.Less(a) }

// String returns "first-last", or the only address.
func (i Interval) String() string {
	if i.First == i.Last {
		return i.First.String()
	}
	return i.First.String() + "-" + i.Last.String()
}

// lastIndex returns Last minus First, but at most math.MaxUint64.
func (i Interval) lastIndex() uint64 {
	firstHigh, firstLow := halves(i.First)
	lastHigh, lastLow := halves(i.Last)
	low, borrow := bits.Sub64(lastLow, firstLow, 0)
	if lastHigh-firstHigh != borrow {
		return math.MaxUint64
	}
	return low
}

func halves(a netip.Addr) (high, low uint64) {
	b := a.As16()
	return binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])
}

// advance returns the address n after a, which must exist.
func advance(a netip.Addr, n uint64) netip.Addr {
	high, low := halves(a)
	low, carry := bits.Add64(low, n, 0)
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], high+carry)
	binary.BigEndian.PutUint64(b[8:], low)
	if a.Is4() {
		return netip.AddrFrom16(b).Unmap()
	}
	return netip.AddrFrom16(b)
}

// Set is a set of addresses, held as sorted intervals that do not touch. The cost of its operations
// depends on the number of intervals, not of addresses. They do not modify their operands.
type Set []Interval

// NewSet returns the union of intervals. It drops those that are empty or mix IP families.
func NewSet(intervals ...Interval) Set {
	var s Set
	for _, v := range slices.SortedFunc(slices.Values(intervals), func(a, b Interval) int { return a.First.Compare(b.First) }) {
		n := len(s) - 1
		switch {
		case !v.First.IsValid() || v.First.BitLen() != v.Last.BitLen() || v.Last.Less(v.First):
		case n < 0 || (s[n].Last.Less(v.First) && s[n].Last.Next() != v.First):
			s = append(s, v)
		case s[n].Last.Less(v.Last):
			s[n].Last = v.Last
		}
	}
	return s
}

// from returns the intervals that end at or after a.
func (s Set) from(a netip.Addr) Set {
	i, _ := slices.BinarySearchFunc(s, a, func(v Interval, a netip.Addr) int { return v.Last.Compare(a) })
	return s[i:]
}

// Contains reports whether a is in the set.
func (s Set) Contains(a netip.Addr) bool {
	rest := s.from(a)
	return len(rest) > 0 && rest[0].Contains(a)
}

// Size returns the number of addresses, but at most math.MaxUint64.
func (s Set) Size() uint64 {
	var sum, carry uint64
	for _, v := range s {
		if sum, carry = bits.Add64(sum, v.lastIndex(), 1); carry != 0 {
			return math.MaxUint64
		}
	}
	return sum
}

// At returns the address with index i in ascending order, or the zero Addr if there is none.
func (s Set) At(i uint64) netip.Addr {
	for _, v := range s {
		last := v.lastIndex()
		if i <= last {
			return advance(v.First, i)
		}
		i -= last + 1
	}
	return netip.Addr{}
}

// Subtract returns the addresses of s that are not in other.
func (s Set) Subtract(other Set) Set {
	var out Set
next:
	for _, v := range s {
		for _, cut := range other.from(v.First) {
			if v.Last.Less(cut.First) {
				break
			}
			if v.First.Less(cut.First) {
				out = append(out, Interval{v.First, cut.First.Prev()})
			}
			if !cut.Last.Less(v.Last) {
				continue next
			}
			v.First = cut.Last.Next()
		}
		out = append(out, v)
	}
	return out
}

// Intersect returns the addresses that are in both sets.
func (s Set) Intersect(other Set) Set { return s.Subtract(s.Subtract(other)) }

// String lists the intervals, separated by commas.
func (s Set) String() string {
	texts := make([]string, len(s))
	for i, v := range s {
		texts[i] = v.String()
	}
	return strings.Join(texts, ",")
}
