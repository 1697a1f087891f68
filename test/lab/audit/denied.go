// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Denials sends packets that network policies must drop. The zero value has sent none.
type Denials struct{ Sent int }

// Check sends a UDP packet from every address in the subnets to the port of every other pod in the same
// subnet. It returns an error if one arrives. Pods may start and end meanwhile, so other errors are ignored.
func (d *Denials) Check(sandboxes []Sandbox, subnets []netip.Prefix, port uint16) error {
	type member struct {
		conn    *net.UDPConn
		sender  *net.UDPConn // a packet from conn would make the opposite one a reply
		address netip.Addr
		sandbox string
		subnet  int
	}
	var members []member
	for _, s := range sandboxes {
		for _, l := range s.Links {
			for _, a := range l.Addresses {
				m := member{address: a, sandbox: s.Path, subnet: slices.IndexFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) })}
				if m.subnet < 0 {
					continue
				}
				m.conn = listenUDP(s.Path, a, port)
				m.sender = listenUDP(s.Path, a, 0)
				if m.conn != nil && m.sender != nil {
					members = append(members, m)
				}
				defer closeAll(m.conn, m.sender)
			}
		}
	}

	for _, from := range members {
		for _, to := range members {
			if from.subnet == to.subnet && from.sandbox != to.sandbox {
				from.sender.WriteToUDPAddrPort([]byte{0}, netip.AddrPortFrom(to.address, port))
				d.Sent++
			}
		}
	}

	for _, m := range members {
		m.conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, from, err := m.conn.ReadFromUDPAddrPort(make([]byte, 1)); err == nil {
			return fmt.Errorf("a denied packet from %s arrived at %s in %s", from, m.address, m.sandbox)
		}
	}
	return nil
}

// listenUDP returns nil if the namespace or the address is gone.
func listenUDP(path string, address netip.Addr, port uint16) (conn *net.UDPConn) {
	InNamespace(path, func() (err error) {
		conn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, port)))
		return err
	})
	return conn
}

func closeAll(all ...*net.UDPConn) {
	for _, conn := range all {
		if conn != nil {
			conn.Close()
		}
	}
}

// Serve accepts TCP connections and echoes UDP packets on a port of a network namespace, until stop is called.
func Serve(path string, port uint16) (stop func(), err error) {
	var tcp net.Listener
	var udp net.PacketConn
	if err := InNamespace(path, func() (err error) {
		var errUDP error
		tcp, err = net.Listen("tcp", fmt.Sprint(":", port))
		udp, errUDP = net.ListenPacket("udp", fmt.Sprint(":", port))
		return errors.Join(err, errUDP)
	}); err != nil {
		return nil, err
	}
	go func() {
		for c, err := tcp.Accept(); err == nil; c, err = tcp.Accept() {
			c.Write([]byte{0})
			c.Close()
		}
	}()
	go func() {
		b := make([]byte, 1)
		for _, from, err := udp.ReadFrom(b); err == nil; _, from, err = udp.ReadFrom(b) {
			udp.WriteTo(b, from)
		}
	}()
	return func() { tcp.Close(); udp.Close() }, nil
}

// Reaches reports whether Serve answers a network namespace over "tcp" or "udp".
func Reaches(path, protocol string, to netip.AddrPort, timeout time.Duration) bool {
	var c net.Conn
	if InNamespace(path, func() (err error) {
		c, err = net.DialTimeout(protocol, to.String(), timeout)
		return err
	}) != nil {
		return false
	}
	defer c.Close()
	if protocol == "udp" {
		c.Write([]byte{0})
	}
	c.SetReadDeadline(time.Now().Add(timeout))
	_, err := io.ReadFull(c, make([]byte, 1))
	return err == nil
}
