// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/validate"
)

// This file predicts the kernel's route lookup in a pod. TestExplainedRoutesAgreeWithKernel compares the two.

// route is a route through a link. The zero value stands for none.
type route struct {
	dst     netip.Prefix
	gateway netip.Addr // unspecified if the NAD asks for none, and zero if it merely has none
	doubt   string     // why the kernel may choose another route
}

func (r route) exists() bool     { return r.dst.IsValid() }
func (r route) hasGateway() bool { return r.gateway.IsValid() && !r.gateway.IsUnspecified() }

const (
	doubtVaries  = "they depend on the node or on the version of its plugins"
	doubtDefault = "another network's default route can take precedence"
)

// longest returns the most specific route to an address.
func longest(table []route, ip netip.Addr) (best route) {
	for _, r := range table {
		switch {
		case !r.dst.Contains(ip) || r.dst.Bits() < best.dst.Bits():
		case r.dst != best.dst:
			best = r
		case r.hasGateway() != best.hasGateway():
			best.doubt = "there are several to " + r.dst.String()
		}
	}
	return best
}

func defaultVia(gateway netip.Addr) route {
	return route{dst: netip.PrefixFrom(gateway, 0).Masked(), gateway: gateway}
}

// configured returns the routes that the network's first plugin adds.
func (l link) configured(subnets []subnet) (table []route) {
	var gateway netip.Addr
	for _, s := range subnets {
		table = append(table, route{dst: s.Prefix})
		gateway = cmp.Or(gateway, s.gateway)
	}
	for _, listed := range l.network.routes.Listed {
		r := route{dst: listed.Dst, gateway: cmp.Or(listed.GW, gateway)}
		if listed.Varies {
			r.doubt = doubtVaries
		}
		table = append(table, r)
	}
	return table
}

// mainTable returns the link's routes that apply to all packets.
func (l link) mainTable(subnets []subnet) (table []route) {
	switch sbr := l.network.routes.SBR; {
	case sbr == nil:
		table = l.configured(subnets)
	case sbr.AddSourceHints:
		for _, s := range subnets {
			table = append(table, route{dst: s.Prefix, doubt: "older versions of sbr ignore addSourceHints"})
		}
	}
	for i, r := range table {
		if r.dst.Bits() == 0 {
			table[i].doubt = cmp.Or(r.doubt, doubtDefault)
		}
	}
	for _, request := range l.pod.requests {
		for _, gateway := range request.DefaultRoute {
			chosen := defaultVia(gateway)
			table = slices.DeleteFunc(table, func(r route) bool { return r.dst == chosen.dst })
			if nameOf(request.Network) == l.Network {
				table = append(table, chosen)
			}
		}
	}
	return table
}

// bySource returns the route that sbr gives to packets from the link's address.
func (l link) bySource(subnets []subnet, ip netip.Addr) route {
	sbr := l.network.routes.SBR
	if sbr == nil {
		return route{}
	}
	own := subnets[0]
	// sbr drops the routes whose next hop is outside the subnet, such as a link-local one.
	table := slices.DeleteFunc(l.configured(subnets), func(r route) bool { return r.hasGateway() && !own.Contains(r.gateway) })
	table = append(table, defaultVia(own.gateway))
	r := longest(table, ip)
	switch {
	case own.Contains(ip):
	case len(subnets) > 1:
		r.doubt = "sbr divides them among several addresses"
	case !r.exists() && len(sbr.Gateways) > 0:
		r.doubt = doubtVaries
	}
	return r
}

// lookup returns the route of the link's packets to an address. A client's socket is not bound to the link's
// address, whereas replies come from it.
func (l link) lookup(subnets []subnet, ip netip.Addr) route {
	bound := l.bySource(subnets, ip)
	r := longest(l.mainTable(subnets), ip)
	if rival := l.rival(r, ip); rival != "" {
		r.doubt = rival + " also has a route to the peer"
	}
	switch {
	case bound == route{}, isGroup(ip):
		return r
	case !l.opens, r.exists() && r.doubt == "": // a client gets the link's address from r
		return bound
	case !r.exists() && ip.Is6() && !l.hasPrimaryIPv6(): // without any route, the kernel picks a source and tries again
		r.doubt = "a client must bind to the interface's address only if another network has an IPv6 default route"
	}
	return r
}

// rival returns another network of the pod whose route to an address can win over r, or "".
func (l link) rival(r route, ip netip.Addr) string {
	for _, other := range l.others {
		if r.exists() && longest(other.mainTable(other.possibleSubnets()), ip).dst.Bits() >= r.dst.Bits() {
			return other.Network
		}
	}
	return ""
}

// escapesSBR reports whether the link has an IPv6 default route before sbr runs. The kernel can merge it with the
// primary network's into a multipath route, which sbr does not move.
func (l link) escapesSBR() bool {
	isDefault := func(r validate.Route) bool { return r.Dst.Bits() == 0 && r.Dst.Addr().Is6() }
	return l.judged.Is6() && l.network.routes.SBR != nil && slices.ContainsFunc(l.network.routes.Listed, isDefault)
}

func (l link) hasPrimaryIPv6() bool {
	return slices.ContainsFunc(l.pod.object.Status.PodIPs, func(ip corev1.PodIP) bool { return strings.Contains(ip.IP, ":") })
}

// isGroup reports whether an address is for IPv4 multicast or broadcast, which follow the routes unless the
// program selects an interface.
func isGroup(ip netip.Addr) bool {
	return (ip.Is4() && ip.IsMulticast()) || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255})
}
