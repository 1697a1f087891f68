// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// ProbeWithGateways is like Probe, and also reports whether a gateway has answered this link. Only a frame that names
// the link's MAC shows that, because a gateway's other broadcasts also reach a link whose own frames are dropped.
//
// A gateway's answer vouches only for the kind of question that it got: a switch with neighbour suppression drops
// probes, and one with source guard drops ordinary requests. So the addresses are asked for in both ways.
func (n *Netns) ProbeWithGateways(ctx context.Context, name string, addrs, gateways []netip.Addr) (found []Conflict, reached bool, err error) {
	err = n.withProber(ctx, name, probeDelay, func(p prober) error {
		isGateway := func(c Conflict) bool { return slices.Contains(gateways, c.Addr) }
		answers, err := p.ask(question{
			addrs:    slices.Concat(addrs, gateways),
			count:    probes,
			interval: probeInterval,
			send: func(addr netip.Addr) error {
				if slices.Contains(gateways, addr) {
					return p.askGateway(addr)
				}
				return errors.Join(p.probe(nil, addr), p.resolve(addr))
			},
			counts: func(f frame) bool { return f.toLink || !isGateway(f.Conflict) },
		})

		reached = slices.ContainsFunc(answers, isGateway)
		found = slices.DeleteFunc(answers, isGateway)
		return err
	})
	if err != nil {
		err = fmt.Errorf("probe for %v on %s: %w", addrs, name, err)
	}
	return found, reached, err
}

// askGateway asks for a gateway's address without disturbing it. An IPv6 probe would make a router that is just
// starting give up its address. An IPv4 router may ignore a request from outside its subnet, but answers a probe.
func (p prober) askGateway(addr netip.Addr) error {
	if addr.Is4() {
		return p.probe(nil, addr)
	}
	return p.resolve(addr)
}

// resolve sends an ordinary request for an address, from a link-local address that follows from the link's MAC.
func (p prober) resolve(addr netip.Addr) error {
	if addr.Is4() {
		return sendARP(p.fd, p.link, nil, linkLocal4(p.link.HardwareAddr), addr)
	}
	return sendSolicitation(p.fd, p.link, nil, linkLocal6(p.link.HardwareAddr), addr)
}

// linkLocal4 stays within 169.254.2.0 to 169.254.161.255, which spares the addresses of clouds and Calico.
func linkLocal4(mac net.HardwareAddr) netip.Addr {
	return netip.AddrFrom4([4]byte{169, 254, 2 + mac[4]%160, mac[5]})
}

func linkLocal6(mac net.HardwareAddr) netip.Addr {
	addr := [16]byte{0xfe, 0x80}
	copy(addr[10:], mac)
	return netip.AddrFrom16(addr)
}
