// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"slices"
	"strings"
)

// limit is a key that names the first or the last address of a range.
type limit struct {
	field string
	addr  netip.Addr
}

// limits holds all that is written about a range's ends. They must agree.
type limits struct{ starts, ends []limit }

// limitsOf parses the first and the last address of an element's range. They can be written as range_start and
// range_end, as for whereabouts, or as rangeStart and rangeEnd, as for host-local.
func (p *parser) limitsOf(e *element) limits {
	return limits{
		starts: slices.Concat(p.limit(e.at+"range_start", e.Start), p.limit(e.at+"rangeStart", e.RangeStart)),
		ends:   slices.Concat(p.limit(e.at+"range_end", e.End), p.limit(e.at+"rangeEnd", e.RangeEnd)),
	}
}

// limit returns nothing for an absent or invalid limit.
func (p *parser) limit(field, text string) []limit {
	if a := parseAddr(text); a.IsValid() {
		return []limit{{field, a}}
	}
	if text != "" {
		p.tolerated(field, notAddr, quote(text))
	}
	return nil
}

// sharedLimits returns the limits of an ipam object that has no range itself. Each applies to the
// ranges whose subnet contains it.
func (p *parser) sharedLimits(top *element) limits {
	if p.Type != TypeWhereabouts {
		return p.limitsOf(top)
	}
	if top.Start != "" || top.End != "" {
		p.warnf("ipam", "range_start and range_end have no effect without range; move them into an element of ipRanges")
	}
	return limits{}
}

// bounds returns an element's subnet and its first and last address, or the zero Part after an error.
func (p *parser) bounds(e *element, shared limits) Part {
	subnet, first, last := p.subnet(e)
	if !subnet.IsValid() {
		return Part{}
	}
	if first != "" && p.Type == TypeWhereabouts && (e.Start != "" || e.End != "") {
		p.warnf(e.at+"range", "is written as first-last/length, so range_start and range_end are ignored")
		e.Start, e.End = "", ""
	}
	own := p.limitsOf(e)
	within := func(all []limit) []limit {
		return slices.DeleteFunc(slices.Clone(all), func(l limit) bool { return !subnet.Contains(l.addr) })
	}
	all := Span(subnet)
	v := Interval{all.First.Next(), all.Last.Prev()}
	if e.Subnet != "" && subnet.Addr().Is6() {
		v.Last = all.Last // as in host-local
	}
	v.First = p.narrow(slices.Concat(p.limit(e.at+"range", first), own.starts, within(shared.starts)), v, v.First, all.First)
	v.Last = p.narrow(slices.Concat(p.limit(e.at+"range", last), own.ends, within(shared.ends)), v, v.Last, all.Last)
	return Part{Interval: v, Subnet: subnet}
}

// splitRange returns the subnet in a value of range, and for the form first-last/length also both ends.
func splitRange(text string) (cidr, first, last string) {
	first, cidr, dashed := strings.Cut(text, "-")
	if !dashed {
		return text, "", ""
	}
	last, _, _ = strings.Cut(cidr, "/")
	return cidr, first, last
}

// subnet parses the keys range and subnet. first and last are set for the form first-last/length.
func (p *parser) subnet(e *element) (subnet netip.Prefix, first, last string) {
	cidr, first, last := splitRange(e.Range)
	dashed := cidr != e.Range
	subnet = parsePrefix(cidr).Masked()
	named := parsePrefix(e.Subnet)
	if e.Range == "" {
		subnet = named
	}
	switch {
	case e.Subnet != "" && !named.IsValid():
		p.errorf(e.at+"subnet", notCIDR, quote(e.Subnet))
	case named != named.Masked():
		p.errorf(e.at+"subnet", "%s has host bits set; write %s, and limit it with rangeStart and rangeEnd", named, named.Masked())
	case !subnet.IsValid():
		p.errorf(e.at+"range", "%s is not a range such as 192.0.2.0/24 or 192.0.2.10-192.0.2.99/24", quote(e.Range))
	case e.Subnet != "" && named != subnet:
		p.errorf(e.at+"subnet", "%s contradicts range, which is in %s; keep one of them", named, subnet)
	case subnet.Bits() > subnet.Addr().BitLen()-2:
		p.errorf(e.field(), "%s is too small, because a subnet's first and last address are not used; use at least 4 addresses", subnet)
	case dashed && !subnet.Contains(parseAddr(first)):
		p.errorf(e.at+"range", "starts at %s, which is not an address in %s", quote(first), subnet)
	default:
		return subnet, first, last
	}
	return netip.Prefix{}, "", ""
}

// narrow returns the address that the limits name, or end, which is one end of v, if there are none.
// Naming edge, the subnet's own first or last address, is not a mistake.
func (p *parser) narrow(all []limit, v Interval, end, edge netip.Addr) netip.Addr {
	if len(all) == 0 {
		return end
	}
	l := all[0]
	for _, other := range all[1:] {
		if other.addr != l.addr {
			p.errorf(other.field, "%s contradicts %s in %s; keep one of them", other.addr, l.addr, l.field)
		}
	}
	switch {
	case v.Contains(l.addr):
		return l.addr
	case l.addr == edge:
	case p.Type == TypeWhereabouts:
		p.warnf(l.field, "%s is outside %s, so %s is used instead", l.addr, v, end)
	default:
		p.errorf(l.field, "%s is outside %s; a range must be within its subnet and must not end before it starts", l.addr, v)
	}
	return end
}
