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

	"k8s.io/apimachinery/pkg/types"
)

// Traffic keeps a TCP connection open between every two pods, for each network and IP family that they
// share. Its sockets are in the pods' namespaces. The zero value has no connections.
type Traffic struct{ open map[pair]connection }

// endpoint is an address of a running pod.
type endpoint struct {
	pod           types.UID
	name, node    string
	network, path string
	index         int // changes if the link is replaced
	address       netip.Addr
}

func (e endpoint) String() string { return fmt.Sprintf("%s (%s on %s)", e.name, e.address, e.node) }

type pair [2]endpoint

type connection [2]*net.TCPConn

// Len returns the number of open connections.
func (t *Traffic) Len() int { return len(t.open) }

// Check sends data both ways on each open connection, and opens the missing ones. Each may take as long
// as the timeout. A connection may end only because a pod is gone, no longer requests the network, or
// is on a node where the network is broken.
func (t *Traffic) Check(s Snapshot, timeout time.Duration) error {
	all := s.endpoints()
	for p, c := range t.open {
		missing := slices.DeleteFunc(slices.Clone(p[:]), func(e endpoint) bool { return slices.Contains(all, e) })
		if i := slices.IndexFunc(missing, s.untouched); i >= 0 {
			return fmt.Errorf("the interface of %s was removed or replaced", missing[i])
		}
		if len(missing) > 0 {
			c.close()
			delete(t.open, p)
		} else if err := c.exchange(timeout); err != nil {
			return fmt.Errorf("the open connection from %s to %s broke: %w", p[0], p[1], err)
		}
	}
	return t.connect(all, timeout)
}

func (t *Traffic) connect(all []endpoint, timeout time.Duration) error {
	if t.open == nil {
		t.open = map[pair]connection{}
	}
	for i, from := range all {
		for _, to := range all[i+1:] {
			p := pair{from, to}
			if _, ok := t.open[p]; ok || from.network != to.network || from.address.Is4() != to.address.Is4() {
				continue
			}
			c, err := p.dial(timeout)
			if err == nil {
				t.open[p] = c
				err = c.exchange(timeout)
			}
			if err != nil {
				return fmt.Errorf("%s cannot reach %s: %w", from, to, err)
			}
		}
	}
	return nil
}

// Forget closes the connections that pods on a node have on a network, whose links may then be replaced.
func (t *Traffic) Forget(node, network string) {
	for p, c := range t.open {
		if p[0].network == network && (p[0].node == node || p[1].node == node) {
			c.close()
			delete(t.open, p)
		}
	}
}

// Close closes all connections, which would otherwise keep their namespaces alive.
func (t *Traffic) Close() {
	for _, c := range t.open {
		c.close()
	}
	clear(t.open)
}

// endpoints returns the addresses of all running pods, in the order of Sandboxes.
func (s Snapshot) endpoints() (all []endpoint) {
	attachments, _ := s.attachments()
	for _, a := range attachments {
		for _, address := range a.Addresses {
			all = append(all, endpoint{a.pod.UID, a.pod.Name, a.pod.Spec.NodeName, a.network.Name, a.sandbox, a.Index, address})
		}
	}
	return all
}

// untouched reports whether an endpoint must still exist.
func (s Snapshot) untouched(e endpoint) bool {
	for pod := range s.running {
		if pod.UID == e.pod {
			return slices.Contains(append(Requested(pod), primary), e.network) && !s.explained(pod, e.network)
		}
	}
	return false
}

func (p pair) dial(timeout time.Duration) (connection, error) {
	var listener *net.TCPListener
	err := InNamespace(p[1].path, func() (err error) {
		listener, err = net.ListenTCP("tcp", nil)
		return err
	})
	if err != nil {
		return connection{}, err
	}
	defer listener.Close()
	var client net.Conn
	err = InNamespace(p[0].path, func() (err error) {
		to := netip.AddrPortFrom(p[1].address, listener.Addr().(*net.TCPAddr).AddrPort().Port())
		// Keep-alives would repair the neighbour caches that a later check must find wrong.
		dialer := net.Dialer{Timeout: timeout, KeepAlive: -1, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(p[0].address, 0))}
		client, err = dialer.Dial("tcp", to.String())
		return err
	})
	if err != nil {
		return connection{}, err
	}
	listener.SetDeadline(time.Now().Add(timeout))
	server, err := listener.AcceptTCP()
	if err != nil {
		return connection{}, errors.Join(err, client.Close())
	}
	return connection{client.(*net.TCPConn), server}, server.SetKeepAlive(false)
}

func (c connection) exchange(timeout time.Duration) error {
	for i, from := range c {
		if _, err := from.Write([]byte{1}); err != nil {
			return err
		}
		c[1-i].SetReadDeadline(time.Now().Add(timeout))
		if _, err := io.ReadFull(c[1-i], make([]byte, 1)); err != nil {
			return err
		}
	}
	return nil
}

// close resets the connection, so that no socket lingers in a deleted pod's namespace.
func (c connection) close() {
	for _, end := range c {
		end.SetLinger(0)
		end.Close()
	}
}
