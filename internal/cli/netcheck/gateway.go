// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/wake"
)

// discardPort receives the packets that make the kernel resolve a gateway.
const discardPort = 9

// A Gateway is a router on the network under test.
type Gateway struct {
	IP netip.Addr `json:"ip"`
	// Routed is set if one of the pod's routes uses the gateway. Otherwise only the NAD names it.
	Routed bool `json:"routed"`
	// Answers is set if the gateway answered ARP or neighbour discovery, which it must do to receive any
	// packet. Whether it answers ICMP or UDP does not matter.
	Answers bool `json:"answers"`
}

// Gateways tests the next hops of a device's routes, and the declared gateways, until all have answered or
// ctx ends. It omits those that the kernel does not resolve, as on a link without ARP.
func Gateways(ctx context.Context, device string, declared []netip.Addr) ([]Gateway, error) {
	iface, err := net.InterfaceByName(device)
	if err != nil {
		return nil, err
	}
	routed, err := nextHops(iface.Index)
	if err != nil {
		return nil, err
	}

	conn, err := Listen(ctx, device, 0)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	ips := slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(routed, declared)), netip.Addr.Compare))
	for {
		for _, ip := range ips {
			_, _ = conn.WriteTo(nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, discardPort))) // the neighbour table has the result
		}
		answers, err := neighbours(iface.Index)
		var gateways []Gateway
		for _, ip := range ips {
			if answered, asked := answers[ip]; asked {
				gateways = append(gateways, Gateway{IP: ip, Routed: slices.Contains(routed, ip), Answers: answered})
			}
		}
		if !slices.ContainsFunc(gateways, func(g Gateway) bool { return !g.Answers }) {
			return gateways, err
		}
		if !wake.Pause(ctx, replyTimeout) {
			return gateways, err
		}
	}
}
