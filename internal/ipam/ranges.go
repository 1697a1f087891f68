// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
)

// Size returns the number of usable addresses, but at most math.MaxUint64.
func (r Range) Size() uint64 { return Set(r.Usable).Size() }

// Contains reports whether a is a usable address.
func (r Range) Contains(a netip.Addr) bool { return Set(r.Usable).Contains(a) }

// InSubnet reports whether a is in the range's subnet, or in that of one of its parts.
func (r Range) InSubnet(a netip.Addr) bool {
	return r.Subnet.Contains(a) && (len(r.Parts) == 0 || r.part(a) >= 0)
}

// Address adds the prefix length and the gateway to an address in the range's subnet.
func (r Range) Address(a netip.Addr) Address {
	if i := r.part(a); i >= 0 {
		return Address{netip.PrefixFrom(a, r.Parts[i].Subnet.Bits()), cmp.Or(r.Gateway, r.Parts[i].Gateway)}
	}
	return Address{netip.PrefixFrom(a, r.Subnet.Bits()), r.Gateway}
}

// part returns the index of the part that contains a, or else of the first part whose subnet contains a, or -1.
func (r Range) part(a netip.Addr) int {
	if i := slices.IndexFunc(r.Parts, func(p Part) bool { return p.Contains(a) }); i >= 0 {
		return i
	}
	return slices.IndexFunc(r.Parts, func(p Part) bool { return p.Subnet.Contains(a) })
}

func only(a netip.Addr) Interval { return Interval{a, a} }

// element is an object that describes a range: ipam itself, or one in ipRanges or ranges.
type element struct {
	rangeKeys
	Gateway string `json:"gateway"` // empty in the ipam object's own element: ipam.gateway may apply to other ranges too
	Part    Part   `json:"-"`       // the element's bounds and gateway; zero if its subnet is invalid

	nodes Selector
	at    string // the path before the element's keys in messages, such as "ipam.ipRanges[0]."
}

// field names the key that has the element's subnet.
func (e *element) field() string {
	if e.Subnet != "" {
		return e.at + "subnet"
	}
	return e.at + "range"
}

// ranges parses all ranges. The caller parses the static addresses and routes first, because no range may
// contain a static address or a next hop.
func (p *parser) ranges(k *keys) {
	if p.Type == TypeWhereabouts {
		k.forWhereabouts()
		k.RangeSets = nil
	}
	top := &element{rangeKeys: k.rangeKeys, at: "ipam."}
	gateway := p.gateway("ipam.gateway", k.Gateway)
	if !p.fits("ipam.ipRanges", len(k.IPRanges), maxAddresses) || !p.fits("ipam.ranges", len(k.RangeSets), maxAddresses) {
		return
	}

	sets := p.nestedSets(k)
	var shared limits
	switch {
	case k.Range != "" || k.Subnet != "":
		sets = slices.Insert(sets, 0, []*element{top})
	case p.incomplete: // the caller has not read configuration_path, whose file may have the range
	case len(k.IPRanges)+len(k.RangeSets)+len(k.Addresses) == 0:
		p.tolerated("ipam.range", "is missing; set it to a subnet such as 192.0.2.0/24, or set ipRanges")
	default:
		shared = p.sharedLimits(top)
	}

	all := slices.Concat(sets...)
	for _, e := range all {
		e.Part = p.bounds(e, shared)
		if e.Part.Subnet.IsValid() {
			e.Part.Gateway = p.gatewayOf(e, e == top, gateway)
		}
		if p.needsGateway {
			p.onHost = append(p.onHost, Router{Field: "the gateway, which the plugin assigns to the node", Addr: e.Part.Gateway})
		}
	}
	p.checkShared(shared, gateway, all)

	unusable := p.unusable(top, all)
	for _, set := range sets {
		p.addRange(set, unusable)
	}
}

// nestedSets decodes ipRanges and ranges. An interface gets one address from each set.
func (p *parser) nestedSets(k *keys) (sets [][]*element) {
	for i, raw := range k.IPRanges {
		sets = append(sets, p.appendElement(nil, fmt.Sprintf("ipam.ipRanges[%d]", i), raw, nil))
	}
	for i, raw := range k.RangeSets {
		at := fmt.Sprintf("ipam.ranges[%d]", i)
		var members []json.RawMessage
		if decode(at, raw, &members) != nil || len(members) == 0 {
			p.errorf(at, `must be a list of ranges, as in "ranges": [[{"subnet": "192.0.2.0/24"}]]`)
			continue
		}
		var set []*element
		for j := 0; j < len(members) && p.fits(at, len(members), maxMembers); j++ {
			if nodes, path, object := p.selected(fmt.Sprintf("%s[%d]", at, j), members[j]); object != nil {
				set = p.appendElement(set, path, object, nodes)
			}
		}
		sets = append(sets, set)
	}
	return sets
}

func (p *parser) appendElement(set []*element, at string, raw json.RawMessage, nodes Selector) []*element {
	e := &element{at: at + ".", nodes: nodes}
	p.checkKeys(at, raw, rangeNames, hostLocalNames+" gateway")
	if problem := decode(at, raw, e); problem != nil {
		p.errorf(problem.Field, "%s", problem.Text)
		return set
	}
	if p.Type == TypeWhereabouts {
		p.reserve(e.at+"gateway", parseAddr(e.Gateway))
		e.Gateway = ""
		e.forWhereabouts()
	}
	return append(set, e)
}

// gatewayOf returns an element's gateway. As in host-local, an element with the key subnet does not inherit
// ipam.gateway, and its gateway defaults to the subnet's first host.
func (p *parser) gatewayOf(e *element, isTop bool, top netip.Addr) netip.Addr {
	subnet := e.Part.Subnet
	switch {
	case e.Gateway != "":
		own := p.gateway(e.at+"gateway", e.Gateway)
		if own.IsValid() && own.BitLen() != subnet.Addr().BitLen() {
			p.errorf(e.at+"gateway", "%s is not in the IP family of %s", own, subnet)
		} else if own.IsGlobalUnicast() && !subnet.Contains(own) {
			p.warnf(e.at+"gateway", "%s is outside the subnet %s", own, subnet)
		}
		return own
	case (isTop || e.Subnet == "") && top.BitLen() == subnet.Addr().BitLen():
		return top
	case e.Subnet == "" && !p.needsGateway:
		return netip.Addr{}
	}
	first := subnet.Addr().Next()
	if subnet.Contains(top) && top != first {
		p.warnf("ipam.gateway", "does not apply to %s, whose gateway defaults to %s; move it next to that key", e.field(), first)
	}
	return p.reserve("the default of "+e.at+"gateway", first)
}

// checkShared reports the keys of the ipam object that fit no range.
func (p *parser) checkShared(shared limits, gateway netip.Addr, all []*element) {
	outside := func(a netip.Addr) bool {
		return !slices.ContainsFunc(all, func(e *element) bool { return e.Part.Subnet.Contains(a) })
	}
	for _, l := range slices.Concat(shared.starts, shared.ends) {
		if outside(l.addr) {
			p.errorf(l.field, "%s is outside the subnet of every range; correct or remove it", l.addr)
		}
	}
	if gateway.IsGlobalUnicast() && outside(gateway) {
		p.warnf("ipam.gateway", "%s is outside the subnet of every range", gateway)
	}
}

// unusable returns the addresses that no range may use, not even on request. Every exclude applies to all ranges.
func (p *parser) unusable(top *element, all []*element) Set {
	var out []Interval
	for _, r := range p.Routers {
		if !r.nextHop {
			out = append(out, only(r.Addr))
		}
	}
	for _, a := range p.Static {
		out = append(out, only(a.Address.Addr()))
	}

	lists := all
	if !slices.Contains(all, top) {
		lists = append([]*element{top}, all...)
	}
	var spans []Interval
	for _, e := range all {
		if e.Part.Subnet.IsValid() {
			spans = append(spans, Span(e.Part.Subnet))
		}
	}
	subnets := NewSet(spans...)

	for _, e := range lists {
		for i := 0; i < len(e.Exclude) && p.fits(e.at+"exclude", len(e.Exclude), maxExcludes); i++ {
			text := e.Exclude[i]
			field := fmt.Sprintf("%sexclude[%d]", e.at, i)
			prefix := parsePrefix(text)
			if a := parseAddr(text); a.IsValid() {
				prefix = netip.PrefixFrom(a, a.BitLen())
			}
			switch {
			case !prefix.IsValid():
				p.errorf(field, "%s is neither an IP address nor in CIDR notation", quote(text))
			case len(Set{Span(prefix)}.Intersect(subnets)) > 0:
				out = append(out, Span(prefix))
			case !p.incomplete:
				p.warnf(field, "%s has no effect, because it is outside the subnet of every range", quote(text))
			}
		}
	}
	return NewSet(out...)
}

// addRange joins a set of elements into the range that provides one address.
func (p *parser) addRange(set []*element, unusable Set) {
	if len(set) == 0 || slices.ContainsFunc(set, func(e *element) bool { return !e.Part.Subnet.IsValid() }) {
		return // the parser has already reported the empty set or the invalid subnet
	}

	field := set[0].field()
	members := make([]member, len(set))
	for i, e := range set {
		if e.Part.First.BitLen() != set[0].Part.First.BitLen() {
			p.errorf(e.field(), "is not in the IP family of %s; for an address of each family, put them in separate lists", field)
			return
		}
		members[i] = member{Part: e.Part, nodes: e.nodes, field: e.field()}
		if slices.ContainsFunc(members[:i], func(m member) bool { return m.Contains(e.Part.First) || e.Part.Contains(m.First) }) {
			p.errorf(e.field(), "overlaps an earlier range in its list")
		}
	}

	r, bounds := joinMembers(members)
	available := bounds.Subtract(unusable)
	routers := addressesOf(p.Routers)
	r.Usable = available.Subtract(routers)

	const empty = "has no usable address: exclude, addresses, gateways and next hops cover all of %s"
	if len(r.Usable) == 0 {
		p.errorf(field, empty, bounds)
	}
	for _, m := range members { // other nodes still work
		if m.selective() && len(Set{m.Interval}.Intersect(r.Usable)) == 0 {
			p.warnf(m.field, empty, m.Interval)
		}
	}
	if i := slices.IndexFunc(p.Ranges, func(o Range) bool { return len(Set(o.Usable).Intersect(r.Usable)) > 0 }); i >= 0 {
		p.warnf(field, "overlaps %s; an interface gets one address from each range", p.Fields[i])
	}

	p.Ranges = append(p.Ranges, r)
	p.Fields = append(p.Fields, field)
	p.members = append(p.members, members)
	p.nextHops = append(p.nextHops, available.Intersect(routers))
}

// joinMembers returns the range, without Usable, of members of one IP family, and all addresses within their limits.
func joinMembers(members []member) (Range, Set) {
	first := members[0]
	r := Range{Subnet: first.Subnet, Gateway: first.Gateway}
	var bounds []Interval
	for _, m := range members {
		for r.Subnet.Bits() > m.Subnet.Bits() || !r.Subnet.Contains(m.First) {
			r.Subnet = netip.PrefixFrom(r.Subnet.Addr(), r.Subnet.Bits()-1).Masked()
		}
		bounds = append(bounds, m.Interval)
		r.Parts = append(r.Parts, m.Part)
	}
	if slices.ContainsFunc(r.Parts, func(o Part) bool { return o.Subnet != first.Subnet || o.Gateway != first.Gateway }) {
		r.Gateway = netip.Addr{}
	} else {
		r.Parts = nil
	}
	return r, NewSet(bounds...)
}
