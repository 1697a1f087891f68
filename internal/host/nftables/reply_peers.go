// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// heading says which of a packet's addresses and ports are the pod's.
type heading int

const (
	arriving  heading = iota // the destination
	departing                // the source
)

// offsets returns the offsets of the peer's and of the pod's field, where the destination follows the source.
func (h heading) offsets(source, size uint32) (peer, own uint32) {
	if h == arriving {
		return source, source + size
	}
	return source + size, source
}

// replyFamily describes an IP version to the rules that recognize replies.
type replyFamily struct {
	ipFamily
	suffix                       string // of its sets and chains
	netfilter                    uint8
	icmp, echoRequest, echoReply uint8
	// nearBits is the length of the prefix around a primary address whose hosts are probably pods.
	// Kubernetes has no API for the pod CIDR.
	nearBits int
}

var replyFamilies = [...]replyFamily{
	{ipFamily: ipFamilies[0], suffix: "4", netfilter: unix.NFPROTO_IPV4, icmp: unix.IPPROTO_ICMP, echoRequest: 8, echoReply: 0, nearBits: 16},
	{ipFamily: ipFamilies[1], suffix: "6", netfilter: unix.NFPROTO_IPV6, icmp: unix.IPPROTO_ICMPV6, echoRequest: 128, echoReply: 129, nearBits: 48},
}

// peerSets is what the table remembers for one IP version.
type peerSets struct {
	// clients has the peers that connected to a TCP port through the primary link. It omits the peer's port,
	// so that any number of connections need one element.
	clients dynamicSet
	flows   dynamicSet // the UDP and SCTP flows that a peer started through the primary link
	pings   dynamicSet // the peers that sent an echo request through the primary link
	opened  dynamicSet // the flows that the pod started, and whose answers so must not count as requests
	// overflow has a protocol while opened lacks one of its flows, because it was full. No flows of that
	// protocol are learned meanwhile.
	overflow dynamicSet
}

func (s peerSets) all() []dynamicSet {
	return []dynamicSet{s.clients, s.flows, s.pings, s.opened, s.overflow}
}

// sets returns the sets with keys that are the same for a request and its reply.
func (f replyFamily) sets(h heading) peerSets {
	peerOffset, _ := h.offsets(f.source, f.size)
	peer := payloadField(unix.NFT_PAYLOAD_NETWORK_HEADER, peerOffset, f.size, f.setType)
	peerPort, ownPort := h.offsets(0, 2)
	flow := []keyField{peer, protocolField(), portField(peerPort), portField(ownPort)}
	return peerSets{
		clients:  dynamicSet{"clients" + f.suffix, []keyField{peer, portField(ownPort)}},
		flows:    dynamicSet{"flows" + f.suffix, flow},
		pings:    dynamicSet{"pings" + f.suffix, []keyField{peer}},
		opened:   dynamicSet{"opened" + f.suffix, flow},
		overflow: dynamicSet{"overflow" + f.suffix, []keyField{protocolField()}},
	}
}

func (f replyFamily) matches() []byte { return equals(loadMeta(unix.NFT_META_NFPROTO), f.netfilter) }

// goTo continues in this IP version's chain of that name.
func (f replyFamily) goTo(chain string) []byte { return verdictFor(unix.NFT_GOTO, chain+f.suffix) }

// hasOwn matches a packet whose address on the pod's side is addr.
func (f replyFamily) hasOwn(h heading, addr netip.Addr) []byte {
	_, own := h.offsets(f.source, f.size)
	return slices.Concat(f.matches(), equals(f.loadAddress(own), addr.AsSlice()...))
}

// isNear matches a packet whose peer is near the primary address addr.
func (f replyFamily) isNear(h heading, addr netip.Addr) []byte {
	peer, _ := h.offsets(f.source, f.size)
	near := netip.PrefixFrom(addr, f.nearBits).Masked()
	return equals(slices.Concat(f.loadAddress(peer), mask(net.CIDRMask(f.nearBits, addr.BitLen()))), near.Addr().AsSlice()...)
}

func (f replyFamily) loadAddress(offset uint32) []byte {
	return loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, offset, f.size)
}

func (f replyFamily) isICMP(messageType uint8) []byte {
	return slices.Concat(isProtocol(f.icmp), equals(loadTransport(0, 1), messageType))
}

// hasServicePort matches a packet whose port on the pod's side is not one that the kernel picks for a client.
func hasServicePort(h heading) []byte {
	_, own := h.offsets(0, 2)
	return slices.Concat(loadTransport(own, 2), compare(unix.NFT_CMP_LT, be16(firstEphemeral)))
}

// datagramProtocols returns matches for the protocols in which only the order tells a request from a reply.
func datagramProtocols() [][]byte {
	return [][]byte{isProtocol(unix.IPPROTO_UDP), isProtocol(unix.IPPROTO_SCTP)}
}
