// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/ipam"
)

// subnet is what an address contributes to the routes of its interface.
type subnet struct {
	netip.Prefix
	gateway netip.Addr
}

func inSubnets(subnets []subnet, ip netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(s subnet) bool { return s.Contains(ip) })
}

// requests returns the elements of the pod's annotations that name the link's network.
func (l link) requests() []validate.Request {
	return slices.DeleteFunc(slices.Clone(l.pod.requests), func(r validate.Request) bool { return nameOf(r.Network) != l.Network })
}

// requested returns the addresses that the pod requests with a prefix length. They have no gateway.
func (l link) requested() (all []ipam.Address) {
	for _, r := range l.requests() {
		for _, text := range r.IPs {
			if prefix, err := netip.ParsePrefix(text); err == nil {
				all = append(all, ipam.Address{Address: prefix})
			}
		}
	}
	return all
}

// fixed returns the addresses that the NAD lists or the pod requests.
func (l link) fixed() []ipam.Address {
	requested := l.requested()
	if l.network.addressing == addressingFixed && len(requested) > 0 { // the static plugin then drops its own
		return requested
	}
	return slices.Concat(l.network.routes.Static, requested)
}

// offered returns an address for each subnet and gateway of the network's ranges.
func (l link) offered() (all []ipam.Address) {
	for _, r := range l.network.routes.Ranges {
		for _, part := range r.Parts {
			all = append(all, r.Address(part.First))
		}
		if len(r.Parts) == 0 {
			all = append(all, r.Address(r.Subnet.Addr()))
		}
	}
	return all
}

// complete adds the prefix length and the gateway to an address of the link.
func (l link) complete(ip netip.Addr) (address ipam.Address, known bool) {
	for _, r := range l.network.routes.Ranges {
		if r.Contains(ip) {
			return r.Address(ip), true
		}
	}
	for _, a := range l.fixed() {
		if a.Address.Addr() == ip {
			return a, true
		}
	}
	for _, a := range l.offered() { // the range may have shrunk since the pod started
		if a.Address.Contains(ip) {
			return ipam.Address{Address: netip.PrefixFrom(ip, a.Address.Bits()), Gateway: a.Gateway}, true
		}
	}
	return ipam.Address{}, false
}

// subnetsOf returns the distinct subnets of those addresses that are in the link's IP family.
func (l link) subnetsOf(addresses []ipam.Address) (all []subnet) {
	for _, a := range addresses {
		s := subnet{a.Address.Masked(), a.Gateway}
		if l.network.routes.ImpliesGateway && !s.gateway.IsValid() {
			s.gateway = s.Addr().Next()
		}
		if s.Addr().Is4() == l.judged.Is4() && !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all
}

// possibleSubnets returns every subnet that the link can have.
func (l link) possibleSubnets() []subnet {
	if l.network.routes == nil {
		return nil
	}
	return l.subnetsOf(slices.Concat(l.offered(), l.fixed()))
}

// subnets returns the link's subnets, starting with that of the path's address, or nil if they are unknown.
func (l link) subnets() []subnet {
	if l.network.routes == nil {
		return nil
	}
	ips := []netip.Addr{l.judged}
	for _, a := range l.pod.Addresses {
		if a.Network == l.Network && a.IP.Is4() == l.judged.Is4() {
			ips = append(ips, a.IP)
		}
	}
	var addresses []ipam.Address
	for _, ip := range ips {
		a, known := l.complete(ip)
		if !known {
			return nil
		}
		addresses = append(addresses, a)
	}
	if !l.pod.attached && l.network.addressing == addressingAllocated {
		if len(l.subnetsOf(l.offered())) > 1 { // the allocator has yet to choose
			return nil
		}
		addresses = slices.Concat(addresses, l.offered(), l.network.routes.Static)
	}
	return l.subnetsOf(addresses)
}
