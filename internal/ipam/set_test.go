// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

// Sets agree with a list of their addresses, also at the ends of each family and across 2^64.
func TestSetAgainstEnumeration(t *testing.T) {
	const width = 16
	var universe []netip.Addr
	for _, start := range []string{"0.0.0.0", "255.255.255.240", "::", "fd00::ffff:ffff:ffff:fff8", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:fff0"} {
		for a, i := netip.MustParseAddr(start), 0; i < width; a, i = a.Next(), i+1 {
			universe = append(universe, a)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))

	generate := func() (Set, map[int]bool) {
		var intervals []Interval
		has := map[int]bool{}
		for range random.IntN(30) {
			first := random.IntN(len(universe))
			last := first/width*width + random.IntN(width)
			intervals = append(intervals, Interval{universe[first], universe[last]})
			for i := first; i <= last; i++ {
				has[i] = true
			}
		}
		return NewSet(intervals...), has
	}

	check := func(s Set, want func(int) bool) {
		t.Helper()
		var n uint64
		for i, a := range universe {
			if s.Contains(a) != want(i) || want(i) && s.At(n) != a {
				t.Fatalf("%s: Contains(%s) = %t, At(%d) = %s", s, a, s.Contains(a), n, s.At(n))
			}
			if want(i) {
				n++
			}
		}
		if s.Size() != n || s.At(n).IsValid() || !slices.Equal(s, NewSet(s...)) {
			t.Fatalf("%s: size %d, want %d in canonical form", s, s.Size(), n)
		}
	}

	for range 300 {
		a, inA := generate()
		b, inB := generate()
		check(a.Subtract(b), func(i int) bool { return inA[i] && !inB[i] })
		check(a.Intersect(b), func(i int) bool { return inA[i] && inB[i] })
		check(a, func(i int) bool { return inA[i] })
	}
}

func TestLargeSets(t *testing.T) {
	span := func(s string) Set { return NewSet(Span(netip.MustParsePrefix(s))) }
	half := span("fd00::/64").Subtract(span("fd00::/65"))
	if half.Size() != 1<<63 || half.At(1<<63-1).String() != "fd00::ffff:ffff:ffff:ffff" {
		t.Errorf("%s has size %d and ends at %s", half, half.Size(), half.At(1<<63-1))
	}
	for _, s := range []Set{span("fd00::/64"), span("::/0"), span("fd00::/63").Subtract(span("fd00::5/128"))} {
		if s.Size() != math.MaxUint64 || !s.Contains(s.At(math.MaxUint64)) {
			t.Errorf("%s has size %d", s, s.Size())
		}
	}
}
