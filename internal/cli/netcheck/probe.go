// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// This file is the part of weft check network that runs inside the probe pods.
//
// It measures reachability and path MTU with UDP, so it needs neither root nor
// capabilities. A request starts with the token of the pod it is meant for, and the
// reply is only that token. Each direction is thus measured separately, and neither
// another host with the same address nor a stranger's packet has any effect.

// Port is the UDP port on which probe pods reply.
const Port = 47913

const (
	replyTimeout = 400 * time.Millisecond
	reachTries   = 12 // allows for ARP and neighbour discovery
	sizeTries    = 3
	minPacket    = 128 // bytes; holds the headers and a token
	maxPacket    = 65535
)

// A Link describes a pod's interface on the network under test.
type Link struct {
	MTU int `json:"mtu"`
	// IPs holds one address per family. On a network without IPAM it holds the IPv6
	// link-local address.
	IPs []netip.Addr `json:"ips"`
	// NoCarrier is set if the interface, or the node's link below it, is down.
	NoCarrier bool `json:"noCarrier,omitempty"`
	// Gateways is filled from the function of that name.
	Gateways []Gateway `json:"gateways,omitempty"`
}

// A Target is one address of another probe pod.
type Target struct {
	Address netip.AddrPort `json:"address"`
	Token   string         `json:"token"`
}

// Describe returns the MTU and addresses of an interface.
func Describe(device string) (Link, error) {
	iface, err := net.InterfaceByName(device)
	if err != nil {
		return Link{}, fmt.Errorf("the pod has no interface %s: %w", device, err)
	}
	addrs, err := iface.Addrs()
	if err != nil {
		return Link{}, fmt.Errorf("list addresses of %s: %w", device, err)
	}

	link := Link{MTU: iface.MTU, NoCarrier: iface.Flags&net.FlagRunning == 0}
	var linkLocal []netip.Addr
	for _, addr := range addrs {
		prefix, err := netip.ParsePrefix(addr.String())
		switch ip := prefix.Addr(); {
		case err != nil:
		case ip.Is6() && ip.IsLinkLocalUnicast():
			linkLocal = []netip.Addr{ip}
		case !slices.ContainsFunc(link.IPs, func(have netip.Addr) bool { return have.Is4() == ip.Is4() }):
			link.IPs = append(link.IPs, ip)
		}
	}
	if len(link.IPs) == 0 {
		link.IPs = linkLocal
	}

	if len(link.IPs) == 0 && link.NoCarrier {
		return link, fmt.Errorf("interface %s has no carrier; check the node's link on this network", device)
	}
	if len(link.IPs) == 0 {
		return link, fmt.Errorf("interface %s has no IP address; add IPAM to the network", device)
	}
	return link, nil
}

// Listen opens a socket that uses only device and never fragments packets.
func Listen(ctx context.Context, device string, port int) (net.PacketConn, error) {
	config := net.ListenConfig{Control: func(network, _ string, raw syscall.RawConn) error {
		var inner error
		err := raw.Control(func(fd uintptr) { inner = configure(int(fd), device, network == "udp6") })
		return errors.Join(err, inner)
	}}
	return config.ListenPacket(ctx, "udp", ":"+strconv.Itoa(port))
}

// Reply answers requests that start with token until ctx ends, and then closes conn.
func Reply(ctx context.Context, conn net.PacketConn, token string) error {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	buf := make([]byte, len(token))
	for ctx.Err() == nil {
		n, from, err := conn.ReadFrom(buf)
		if err != nil && ctx.Err() == nil {
			return err
		}
		if err == nil && string(buf[:n]) == token {
			_, _ = conn.WriteTo(buf, from) // the sender reports a lost reply
		}
	}
	return nil
}

// Measure returns, for each target, the size of the largest IP packet that reached it,
// or 0 if none did. It tries sizes up to the MTU of device.
func Measure(ctx context.Context, device string, targets []Target) ([]int, error) {
	iface, err := net.InterfaceByName(device)
	if err != nil {
		return nil, fmt.Errorf("the pod has no interface %s: %w", device, err)
	}
	sizes, errs := make([]int, len(targets)), make([]error, len(targets))
	var wg sync.WaitGroup
	for i, target := range targets {
		wg.Go(func() {
			sizes[i] = largest(min(iface.MTU, maxPacket), func(size, tries int) bool {
				// A new socket per size keeps a late reply from confirming the wrong size.
				conn, err := Listen(ctx, device, 0)
				if err != nil {
					errs[i] = err
					return false
				}
				defer conn.Close()
				return exchange(conn, target, size, tries)
			})
		})
	}
	wg.Wait()
	return sizes, cmp.Or(errs...)
}

// largest finds the largest size up to mtu that arrives, or 0.
func largest(mtu int, arrives func(size, tries int) bool) int {
	if !arrives(minPacket, reachTries) {
		return 0
	}
	good, bad := minPacket, mtu+1
	for size := mtu; bad-good > 1; size = (good + bad) / 2 {
		if arrives(size, sizeTries) {
			good = size
		} else {
			bad = size
		}
	}
	return good
}

// exchange reports whether target acknowledges an IP packet of the given size.
func exchange(conn net.PacketConn, target Target, size, tries int) bool {
	headers := 20 + 8 // IPv4 and UDP
	if target.Address.Addr().Is6() {
		headers = 40 + 8
	}
	request, reply := make([]byte, size-headers), make([]byte, len(target.Token))
	copy(request, target.Token)
	for range tries {
		// A send error, such as for a link that is down, counts as a lost packet.
		_, _ = conn.WriteTo(request, net.UDPAddrFromAddrPort(target.Address))
		_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
		if n, _, err := conn.ReadFrom(reply); err == nil && string(reply[:n]) == target.Token {
			return true
		}
	}
	return false
}
