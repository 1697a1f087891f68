// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Size returns the number of usable addresses, but at most math.MaxUint64.
func (r Range) Size() uint64 { return Set(r.Usable).Size() }

// Contains reports whether a is a usable address.
func (r Range) Contains(a netip.Addr) bool { return Set(r.Usable).Contains(a) }

// ranges parses the top-level range and ipRanges. The static addresses must be known.
func (p *parser) ranges(k *keys) {
	gateway := p.optionalAddr("ipam.gateway", k.Gateway)
	switch {
	case k.Range != "":
		p.addRange("ipam.", k.rangeKeys, gateway)
	case p.incomplete: // the range may be in the flat file
	case len(k.IPRanges)+len(k.Addresses) == 0:
		p.tolerated("ipam.range", "is missing; set it to a subnet such as 192.0.2.0/24, or set ipRanges")
	case k.Start+k.End != "" || len(k.Exclude) > 0:
		p.warnf("ipam", "range_start, range_end and exclude have no effect without range; move them into an element of ipRanges")
	}
	if !p.fits("ipam.ipRanges", len(k.IPRanges), maxAddresses) {
		return
	}
	for i, raw := range k.IPRanges {
		at := fmt.Sprintf("ipam.ipRanges[%d]", i)
		var r rangeKeys
		if problem := decode(at, raw, &r); problem != nil {
			p.errorf(problem.Field, "%s", problem.Text)
			continue
		}
		p.unknownKeys(at, raw, rangeNames)
		p.addRange(at+".", r, gateway)
	}
	if gateway.IsGlobalUnicast() && !slices.ContainsFunc(p.Ranges, func(r Range) bool { return r.Subnet.Contains(gateway) }) {
		p.warnf("ipam.gateway", "%s is outside the subnet of every range", gateway)
	}
}

// addRange parses one range. at is the prefix of its fields.
func (p *parser) addRange(at string, k rangeKeys, gateway netip.Addr) {
	subnet, bounds := p.bounds(at, k)
	if !subnet.IsValid() || !p.fits(at+"exclude", len(k.Exclude), maxExcludes) {
		return
	}
	if p.bridgeGateway && gateway.BitLen() != subnet.Addr().BitLen() {
		gateway = subnet.Addr().Next() // the bridge plugin's default
	}
	reserved := []Interval{only(gateway)}
	for _, a := range p.Static {
		reserved = append(reserved, only(a.Address.Addr()), only(a.Gateway))
	}
	for i, text := range k.Exclude {
		field, prefix := fmt.Sprintf("%sexclude[%d]", at, i), parsePrefix(text)
		if a := parseAddr(text); a.IsValid() {
			prefix = netip.PrefixFrom(a, a.BitLen())
		}
		switch {
		case !prefix.IsValid():
			p.errorf(field, "%s is neither an IP address nor in CIDR notation", quote(text))
		case !prefix.Overlaps(subnet):
			p.warnf(field, "%s has no effect, because it is outside the subnet %s", quote(text), subnet)
		default:
			reserved = append(reserved, Span(prefix))
		}
	}
	r := Range{Subnet: subnet, Usable: NewSet(bounds).Subtract(NewSet(reserved...))}
	if len(r.Usable) == 0 {
		p.errorf(at+"range", "has no usable address: exclude, gateway and addresses cover all of %s", bounds)
	}
	if gateway.BitLen() == subnet.Addr().BitLen() {
		r.Gateway = gateway
	}
	if i := slices.IndexFunc(p.Ranges, func(o Range) bool { return len(Set(o.Usable).Intersect(r.Usable)) > 0 }); i >= 0 {
		p.warnf(at+"range", "overlaps %s; an interface gets one address from each range", p.Fields[i])
	}
	p.Ranges, p.Fields = append(p.Ranges, r), append(p.Fields, at+"range")
}

func only(a netip.Addr) Interval { return Interval{a, a} }

// bounds returns a range's subnet and its first and last address. The subnet is invalid after an error.
func (p *parser) bounds(at string, k rangeKeys) (netip.Prefix, Interval) {
	cidr, startField, endField := k.Range, at+"range_start", at+"range_end"
	first, rest, dashed := strings.Cut(k.Range, "-")
	if dashed {
		if k.Start+k.End != "" {
			p.warnf(at+"range", "is written as first-last/length, so range_start and range_end are ignored")
		}
		cidr, k.Start, startField, endField = rest, first, at+"range", at+"range"
		k.End, _, _ = strings.Cut(rest, "/")
	}
	switch subnet := parsePrefix(cidr).Masked(); {
	case !subnet.IsValid():
		p.errorf(at+"range", "%s is not a range such as 192.0.2.0/24 or 192.0.2.10-192.0.2.99/24", quote(k.Range))
	case subnet.Bits() > subnet.Addr().BitLen()-2:
		p.errorf(at+"range", "%s is too small, because a subnet's first and last address are not used; use at least 4 addresses", subnet)
	case dashed && !subnet.Contains(parseAddr(first)):
		p.errorf(at+"range", "starts at %s, which is not an address in %s", quote(first), subnet)
	default:
		all := Span(subnet)
		v := Interval{all.First.Next(), all.Last.Prev()}
		v.First = p.limit(startField, k.Start, v, v.First, all.First)
		v.Last = p.limit(endField, k.End, v, v.Last, all.Last)
		return subnet, v
	}
	return netip.Prefix{}, Interval{}
}

// limit returns the address in text if it is within v, and otherwise fallback. Naming edge, the
// subnet's own first or last address, is not a mistake.
func (p *parser) limit(field, text string, v Interval, fallback, edge netip.Addr) netip.Addr {
	switch a := parseAddr(text); {
	case text == "" || a == edge:
	case !a.IsValid():
		p.tolerated(field, notAddr, quote(text))
	case !v.Contains(a):
		p.warnf(field, "%s is outside %s, so %s is used instead", a, v, fallback)
	default:
		return a
	}
	return fallback
}
