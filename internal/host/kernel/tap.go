// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// ErrNoTap means that a link is of another kind than tap.
var ErrNoTap = errors.New("the link is not a tap")

// Offsets in an Ethernet frame.
const (
	frameSource  = 6
	frameType    = 12
	framePayload = 14
	ipv6Next     = framePayload + 6 // followed by the hop limit
	ipv6Source   = framePayload + 8
	icmpv6Type   = framePayload + 40
	frameRead    = icmpv6Type + 24 // the end of the target address, and of what is read
)

// Tap receives the ARP and neighbour discovery packets that one MAC sends into a tap. It keeps the
// namespace alive until it is closed.
type Tap struct {
	file *os.File
	mac  [6]byte
}

// ListenTap starts to receive. The kernel discards other packets, and those that do not fit in a small
// buffer, so a reader can bound its work by reading slowly. Forwarding is not affected.
func (n *Netns) ListenTap(name string, mac [6]byte) (*Tap, error) {
	l, err := n.link(name)
	if err != nil {
		return nil, err
	}
	if l.Type() != "tuntap" {
		return nil, fmt.Errorf("listen on %s: %w", name, ErrNoTap)
	}
	fd, err := n.socket(unix.AF_PACKET, unix.SOCK_RAW, 0) // protocol 0 receives nothing before Bind
	if err != nil {
		return nil, err
	}
	const buffer = 16 << 10 // the kernel doubles it
	filter := neighbourFilter(mac)
	if err := errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, buffer),
		// Packets to the guest are outgoing on its tap.
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		// A socket for one protocol would get nothing from a bridge port.
		unix.Bind(fd, linkAddress(l.Attrs(), unix.ETH_P_ALL, nil)),
	); err != nil {
		return nil, errors.Join(fmt.Errorf("listen on %s: %w", name, err), unix.Close(fd))
	}
	return &Tap{os.NewFile(uintptr(fd), name), mac}, nil
}

// neighbourFilter accepts the first bytes of ARP packets, neighbour solicitations and neighbour
// advertisements from mac.
func neighbourFilter(mac [6]byte) []unix.SockFilter {
	const accept, drop = 12, 13 // positions in the program
	var program []unix.SockFilter
	load := func(size uint16, offset uint32) {
		program = append(program, unix.SockFilter{Code: unix.BPF_LD | unix.BPF_ABS | size, K: offset})
	}
	jump := func(value uint32, equal, other int) { // 0 is the next instruction
		next := len(program) + 1
		program = append(program, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: value, Jt: uint8(max(equal-next, 0)), Jf: uint8(max(other-next, 0))})
	}
	load(unix.BPF_W, frameSource)
	jump(binary.BigEndian.Uint32(mac[:]), 0, drop)
	load(unix.BPF_H, frameSource+4)
	jump(uint32(binary.BigEndian.Uint16(mac[4:])), 0, drop)
	load(unix.BPF_H, frameType)
	jump(unix.ETH_P_ARP, accept, 0)
	jump(unix.ETH_P_IPV6, 0, drop)
	load(unix.BPF_H, ipv6Next)
	jump(unix.IPPROTO_ICMPV6<<8|neighbourHopLimit, 0, drop)
	load(unix.BPF_B, icmpv6Type)
	jump(neighbourSolicitation, accept, 0)
	jump(neighbourAdvertisement, accept, drop)
	return append(program, unix.SockFilter{Code: unix.BPF_RET, K: frameRead}, unix.SockFilter{Code: unix.BPF_RET})
}

// Next waits for one packet. It returns the address that the sender claims, or the zero Addr. It fails
// when the tap is down or removed, and after Close.
func (t *Tap) Next() (netip.Addr, error) {
	var frame [frameRead]byte
	size, err := t.file.Read(frame[:])
	if err != nil {
		return netip.Addr{}, err
	}
	if addr := senderAddr(frame[:size], t.mac[:]); addr.IsGlobalUnicast() && !addr.Is4In6() {
		return addr, nil
	}
	return netip.Addr{}, nil
}

// Close interrupts Next.
func (t *Tap) Close() error { return t.file.Close() }

// senderAddr returns the address that an untrusted frame claims for mac, or the zero Addr. An ARP probe
// claims nothing, because an announcement follows if it succeeds. IPv6 duplicate address detection has
// no such sequel, so it counts.
func senderAddr(frame []byte, mac net.HardwareAddr) netip.Addr {
	const arpSize = 28
	if len(frame) < framePayload+arpSize {
		return netip.Addr{}
	}
	switch protocol, p := binary.BigEndian.Uint16(frame[frameType:]), frame[framePayload:]; {
	case protocol == unix.ETH_P_ARP:
		const ipv4OverEthernet = "\x00\x01\x08\x00\x06\x04"
		if string(p[:6]) == ipv4OverEthernet && bytes.Equal(p[8:14], mac) {
			return netip.AddrFrom4([4]byte(p[14:]))
		}
	case protocol == unix.ETH_P_IPV6 && len(frame) >= frameRead:
		if source := netip.AddrFrom16([16]byte(frame[ipv6Source:])); frame[icmpv6Type] == neighbourSolicitation && !source.IsUnspecified() {
			return source // the target is a neighbour's
		}
		return claimedAddr(protocol, p)
	}
	return netip.Addr{}
}
