// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const arpSize = 28

// Values of RFC 4861.
const (
	neighbourSolicitation  = 135
	neighbourAdvertisement = 136
	neighbourHopLimit      = 255
	sourceLinkAddress      = 1 // an option
)

// claimedAddr returns the address that a packet's sender has or is about to take, or the zero Addr.
func claimedAddr(protocol uint16, p []byte) netip.Addr {
	const headerSize = 40
	switch {
	case protocol == unix.ETH_P_ARP && len(p) >= arpSize:
		if sender := netip.AddrFrom4([4]byte(p[14:])); !sender.IsUnspecified() || p[7] != 1 {
			return sender
		}
		return netip.AddrFrom4([4]byte(p[24:])) // a probe
	case protocol == unix.ETH_P_IPV6 && len(p) >= headerSize+24 && p[6] == unix.IPPROTO_ICMPV6 && p[7] == neighbourHopLimit:
		isProbe := p[headerSize] == neighbourSolicitation && netip.AddrFrom16([16]byte(p[8:])).IsUnspecified()
		if isProbe || p[headerSize] == neighbourAdvertisement {
			return netip.AddrFrom16([16]byte(p[headerSize+8:]))
		}
	}
	return netip.Addr{}
}

// arpTargetMAC returns the MAC to which an ARP packet replies, or nil. A host may broadcast its replies (RFC 5227, 2.6).
func arpTargetMAC(protocol uint16, p []byte) net.HardwareAddr {
	if protocol != unix.ETH_P_ARP || len(p) < arpSize {
		return nil
	}
	return p[18:24]
}

// sendARP sends a request to a host, or broadcasts it if that is nil.
func sendARP(fd int, l *netlink.LinkAttrs, host net.HardwareAddr, sender, target netip.Addr) error {
	if host == nil {
		host = bytes.Repeat([]byte{0xff}, 6)
	}
	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, their lengths, request
	packet := slices.Concat(header, l.HardwareAddr, sender.AsSlice(), make([]byte, 6), target.AsSlice())
	return unix.Sendto(fd, packet, 0, linkAddress(l, unix.ETH_P_ARP, host))
}

// sendSolicitation asks for target from an address that the link does not have, which a raw IPv6 socket cannot. The
// frame goes to a host, or to the target's group if that is nil.
func sendSolicitation(fd int, l *netlink.LinkAttrs, host net.HardwareAddr, sender, target netip.Addr) error {
	group := netip.MustParseAddr("ff02::1:ff00:0").AsSlice()
	copy(group[13:], target.AsSlice()[13:])
	if host == nil {
		host = append([]byte{0x33, 0x33}, group[12:]...)
	}
	message := slices.Concat([]byte{neighbourSolicitation, 0, 0, 0, 0, 0, 0, 0}, target.AsSlice())
	if !sender.IsUnspecified() { // the answer then goes to the link's MAC
		message = slices.Concat(message, []byte{sourceLinkAddress, 1}, l.HardwareAddr)
	}

	sum := uint32(len(message) + unix.IPPROTO_ICMPV6) // with the addresses, the pseudo-header
	for word := range slices.Chunk(slices.Concat(sender.AsSlice(), group, message), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(message[2:], ^uint16(sum))
	header := []byte{0x60, 0, 0, 0, 0, byte(len(message)), unix.IPPROTO_ICMPV6, neighbourHopLimit}
	packet := slices.Concat(header, sender.AsSlice(), group, message)
	return unix.Sendto(fd, packet, 0, linkAddress(l, unix.ETH_P_IPV6, host))
}

func linkAddress(l *netlink.LinkAttrs, protocol uint16, mac []byte) *unix.SockaddrLinklayer {
	a := &unix.SockaddrLinklayer{Protocol: networkOrder(protocol), Ifindex: l.Index, Halen: uint8(len(mac))}
	copy(a.Addr[:], mac)
	return a
}

// networkOrder converts between the host's and the network's byte order.
func networkOrder(v uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v))
}
