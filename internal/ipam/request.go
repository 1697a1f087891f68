// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Request returns the request for one interface, without names, claim and tokens.
//
// ips are the addresses that the pod asks for. One that is usable in a range, or would be if no route
// named it, is leased instead of a picked address; any other is leased in addition. Each of gateways
// applies to the requested and static addresses in its subnet. routers are further next hops of the pod.
// Like the gateways, they are never picked and cannot be requested, because a pod is not its own router.
//
// If the configuration has Selectors, call it on the result of ForNode.
func (c *Config) Request(ips, gateways []string, routers ...Router) (Request, error) {
	if len(c.Selectors()) > 0 {
		return Request{}, errNoNode
	}
	r := Request{
		Space:       c.Space,
		Ranges:      slices.Clone(c.Ranges),
		Order:       c.Order,
		Sticky:      c.Sticky,
		Whereabouts: c.Type == TypeWhereabouts,
		Probe:       c.Probe,
		Static:      slices.Clone(c.Static),
		Routes:      c.Routes,
		DNS:         c.DNS,
		ByNode:      slices.ContainsFunc(slices.Concat(c.members...), member.selective),
	}
	if len(ips) > maxAddresses {
		return Request{}, fmt.Errorf("requests %d addresses, at most %d are allowed", len(ips), maxAddresses)
	}

	var named []Router
	for _, text := range gateways {
		gateway := parseAddr(strings.TrimSpace(text))
		if !gateway.IsValid() {
			return Request{}, fmt.Errorf("gateway "+notAddr, quote(text))
		}
		named = append(named, Router{Field: "GATEWAY in CNI_ARGS", Addr: gateway})
	}
	routers = slices.Concat(named, routers)
	for i, v := range r.Ranges {
		r.Ranges[i].Usable = Set(v.Usable).Subtract(addressesOf(routers))
	}

	for _, text := range ips {
		if err := r.addRequested(strings.TrimSpace(text), slices.Concat(c.onHost, routers), c); err != nil {
			return Request{}, err
		}
	}
	for _, gateway := range named {
		r.setGateway(gateway.Addr)
	}
	r.reserveRequested()
	return r, nil
}

func (r *Request) setGateway(gateway netip.Addr) {
	for i, a := range r.Static {
		if a.Address.Contains(gateway) {
			r.Static[i].Gateway = gateway
		}
	}
	for i, v := range r.Ranges {
		if v.Requested.IsValid() && v.Address(v.Requested).Address.Contains(gateway) {
			r.Ranges[i].Gateway = gateway
		}
	}
}

func (r *Request) addRequested(text string, routers []Router, c *Config) error {
	a := parseAddr(text)
	prefix := parsePrefix(text)
	if prefix.IsValid() {
		a = prefix.Addr()
	}
	if !a.IsValid() {
		return fmt.Errorf(notAddr, quote(text))
	}

	if err := c.checkNode(a); err != nil {
		return err
	}
	if i := slices.IndexFunc(routers, func(o Router) bool { return o.Addr.Unmap() == a }); i >= 0 {
		return fmt.Errorf("%s belongs to a router (%s); request another address", a, routers[i].Field)
	}
	if i := slices.IndexFunc(c.nextHops, func(s Set) bool { return s.Contains(a) }); i >= 0 {
		r.Ranges[i].Usable = NewSet(append([]Interval{only(a)}, r.Ranges[i].Usable...)...)
	}

	free := slices.IndexFunc(r.Ranges, func(v Range) bool { return v.Contains(a) && !v.Requested.IsValid() })
	taken := slices.IndexFunc(r.Ranges, func(v Range) bool { return v.Contains(a) })
	switch {
	case slices.ContainsFunc(r.Ranges, func(v Range) bool { return v.Requested == a }),
		slices.ContainsFunc(r.Static, func(s Address) bool { return s.Address.Addr() == a }):
	case free >= 0:
		r.Ranges[free].Requested = a
	case taken >= 0: // a second address from one range needs a lease too
		v := r.Ranges[taken]
		v.Usable = Set{only(a)}
		v.Requested = a
		r.Ranges = append(r.Ranges, v)
	case namesSubnet(prefix):
		return fmt.Errorf("%s is the network or broadcast address of %s; request another address", a, prefix.Masked())
	case prefix.IsValid():
		r.Ranges = append(r.Ranges, OutsideRange(prefix))
	default:
		return fmt.Errorf("%s is not a usable address of any range; choose one that is, or write %[1]s/LENGTH to add an address outside the ranges", a)
	}
	return nil
}

// namesSubnet reports whether an IPv4 address is its subnet's network or broadcast address. A /31 has neither.
func namesSubnet(p netip.Prefix) bool {
	return p.Addr().Is4() && p.Bits() < 31 && (p.Addr() == Span(p).First || p.Addr() == Span(p).Last)
}

// OutsideRange returns the Range for an address that is in none of a network's ranges.
func OutsideRange(address netip.Prefix) Range {
	return Range{Subnet: address.Masked(), Usable: Set{only(address.Addr())}, Requested: address.Addr(), Outside: true}
}

// reserveRequested keeps an overlapping range from picking an address that another one requests.
func (r *Request) reserveRequested() {
	var requested []Interval
	for _, v := range r.Ranges {
		requested = append(requested, only(v.Requested))
	}
	reserved := NewSet(requested...)
	for i, v := range r.Ranges {
		if !v.Requested.IsValid() {
			r.Ranges[i].Usable = Set(v.Usable).Subtract(reserved)
		}
	}
}
