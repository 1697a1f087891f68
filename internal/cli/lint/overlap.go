// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
)

// checkOverlaps compares the ranges of networks. It sorts them instead of comparing all pairs, and warns
// about a network at most once per rule.
func checkOverlaps(networks []*validate.Addressing) (found []rule.Finding) {
	type segment struct{ pool, link string }
	byLink := map[string][]span{}
	byPool := map[string][]span{}
	bySegment := map[segment][]*validate.Addressing{}
	for i, a := range networks {
		for j := range a.Ranges {
			if a.Link != "" {
				byLink[a.Link] = append(byLink[a.Link], span{&a.Ranges[j], i, a.Pool})
			}
			if a.IPAM == ipam.Type {
				byPool[a.Pool] = append(byPool[a.Pool], span{&a.Ranges[j], i, a.Link})
			}
		}
		if a.IPAM == ipam.Type {
			key := segment{a.Pool, a.Link}
			bySegment[key] = append(bySegment[key], a)
		}
	}

	report := func(groups map[string][]span, id rule.ID, format string) {
		warned := map[int]bool{}
		for _, key := range slices.Sorted(maps.Keys(groups)) {
			for _, pair := range overlaps(groups[key]) {
				if later, earlier := pair[0], pair[1]; !warned[later.network] {
					warned[later.network] = true
					text := fmt.Sprintf(format, later.Interval, networks[earlier.network].Object)
					found = append(found, id.At(networks[later.network].Object, later.Field, text))
				}
			}
		}
	}
	report(byLink, rule.OverlappingRanges, "the range %s overlaps that of %s on the same host interface, so pods can get the same address; use disjoint ranges")
	// Leases in one address space never conflict, so copies of a network are fine.
	report(byPool, rule.SharedAddressSpace, "the range %s overlaps that of %s on another host interface or VLAN, so both allocate from one pool; "+
		"if they are separate networks, give each its own network_name")

	for _, a := range networks {
		key := segment{a.Pool, a.Link}
		found = append(found, checkUnreserved(bySegment[key])...)
		delete(bySegment, key)
	}
	return found
}

// span is a range of one network. Spans of the same class may overlap.
type span struct {
	*validate.Range
	network int // position in the input
	class   string
}

// overlaps returns pairs of overlapping spans of different classes, the later network first. Every span
// that overlaps one of another class is in some pair.
func overlaps(spans []span) (pairs [][2]span) {
	slices.SortStableFunc(spans, func(a, b span) int { return a.First.Compare(b.First) })
	pair := func(a, b *span) {
		switch {
		case a == nil || b == nil || a.Last.Less(b.First):
		case a.network < b.network:
			pairs = append(pairs, [2]span{*b, *a})
		default:
			pairs = append(pairs, [2]span{*a, *b})
		}
	}
	var earlier reach
	for i := range spans {
		pair(earlier.without(spans[i].class), &spans[i])
		earlier.add(&spans[i])
	}
	var next *span // the first later span of another class
	for i := len(spans) - 2; i >= 0; i-- {
		if spans[i+1].class != spans[i].class {
			next = &spans[i+1]
		}
		pair(&spans[i], next)
	}
	return pairs
}

// reach tracks which of some spans end last.
type reach struct {
	best   *span
	second *span // the best of the other classes
}

// without returns the span that ends last among those of other classes, or nil.
func (r *reach) without(class string) *span {
	if r.best != nil && r.best.class == class {
		return r.second
	}
	return r.best
}

func (r *reach) add(s *span) {
	switch {
	case r.best == nil || r.best.Last.Less(s.Last):
		r.best, r.second = s, r.without(s.class)
	case r.best.class != s.class && (r.second == nil || r.second.Last.Less(s.Last)):
		r.second = s
	}
}

// checkUnreserved warns about each network that can allocate an address that another one uses without
// a lease.
func checkUnreserved(networks []*validate.Addressing) (found []rule.Finding) {
	owners := map[netip.Addr][]string{}
	for _, a := range networks {
		for _, addr := range slices.Concat(a.Routers, a.Static) {
			if others := owners[addr]; len(others) == 0 || (len(others) == 1 && others[0] != a.Object) {
				owners[addr] = append(others, a.Object) // of two owners, one is another network
			}
		}
	}
	fixed := slices.SortedFunc(maps.Keys(owners), netip.Addr.Compare)
nextNetwork:
	for _, a := range networks {
		for _, r := range a.Ranges {
			for i, _ := slices.BinarySearchFunc(fixed, r.First, netip.Addr.Compare); i < len(fixed) && r.Contains(fixed[i]); i++ {
				if j := slices.IndexFunc(owners[fixed[i]], func(owner string) bool { return owner != a.Object }); j >= 0 {
					found = append(found, rule.UnreservedAddress.At(a.Object, r.Field,
						fmt.Sprintf("includes %s, which is a gateway or static address of %s; add it to exclude", fixed[i], owners[fixed[i]][j])))
					continue nextNetwork
				}
			}
		}
	}
	return found
}
