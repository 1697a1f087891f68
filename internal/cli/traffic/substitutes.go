// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/policy"
)

// substitutes returns one end per IP family for a pod's link whose addresses are unknown. The addresses come from
// the network's ranges, or else from reserved ones, where link and side tell links apart. Selectors match them only
// if the pod will get an address. peer is the other end's address, if the question names one.
func (o *Objects) substitutes(name, network string, link, side byte, peer netip.Addr) []End {
	pod := o.Pods[name]
	kind := o.networks[network].addressing
	ipv4 := End{Pod: name, Network: network, judged: netip.AddrFrom4([4]byte{0: 240, 2: link, 3: side})}
	ipv6 := End{Pod: name, Network: network, judged: netip.AddrFrom16([16]byte{0: 1, 14: link, 15: side})}

	if !pod.attached && (kind == addressingAllocated || kind == addressingUnknown) {
		for _, end := range []*End{&ipv4, &ipv6} {
			if ip := o.unused(network, end.judged.Is4(), peer); ip.IsValid() {
				end.judged = ip
				end.inRange = true
			}
			pod.Addresses = append(pod.Addresses, policy.Address{Network: network, IP: end.judged})
		}
	}

	onlyIPv6 := ipv6.inRange && !ipv4.inRange
	ipv4.needsKnownPeer = onlyIPv6
	ipv6.needsKnownPeer = !onlyIPv6
	return []End{ipv4, ipv6}
}

// unused returns an address of a network's ranges that neither a pod nor the peer has, or the zero Addr.
func (o *Objects) unused(network string, ipv4 bool, peer netip.Addr) netip.Addr {
	taken := []netip.Addr{peer}
	for _, pod := range o.Pods {
		for _, a := range pod.Addresses {
			taken = append(taken, a.IP)
		}
	}
	for _, r := range o.networks[network].ranges {
		for ip := r.First; ip.Is4() == ipv4 && r.Contains(ip); ip = ip.Next() {
			if !slices.Contains(taken, ip) {
				return ip
			}
		}
	}
	return netip.Addr{}
}
