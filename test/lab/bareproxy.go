// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"io"
	"net"
	"sync"
)

// proxyAddress is the API server's address on a bare node.
const proxyAddress = "127.0.0.1:6443"

// apiProxy is the state of a bare node's connection to the API server.
type apiProxy struct {
	mu   sync.Mutex
	down chan struct{} // closed when an outage starts, and nil during it
}

// SetAPIReachable starts or ends an outage of the API server for this node. An outage closes all
// connections, so a request in flight may take effect without an answer.
func (n *BareNode) SetAPIReachable(reachable bool) {
	n.api.mu.Lock()
	defer n.api.mu.Unlock()
	switch {
	case reachable && n.api.down == nil:
		n.api.down = make(chan struct{})
	case !reachable && n.api.down != nil:
		close(n.api.down)
		n.api.down = nil
	}
}

func (n *BareNode) startAPIProxy(ctx context.Context) error {
	listener, err := n.box.Listen(proxyAddress)
	if err != nil {
		return err
	}
	n.SetAPIReachable(true)
	go func() {
		<-n.box.Gone()
		listener.Close()
	}()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go n.forward(context.WithoutCancel(ctx), conn)
		}
	}()
	return nil
}

// forward copies data between a client and the API server until either closes or an outage starts.
func (n *BareNode) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	n.api.mu.Lock()
	down := n.api.down
	n.api.mu.Unlock()
	if down == nil {
		return
	}
	server, err := n.cp.box.DialContext(ctx, "tcp", net.JoinHostPort(managementIP, servicePort))
	if err != nil {
		return // the client sees a closed connection
	}
	defer server.Close()
	closed := make(chan error, 2)
	pipe := func(to, from net.Conn) {
		_, err := io.Copy(to, from)
		closed <- err
	}
	go pipe(client, server)
	go pipe(server, client)
	select {
	case <-closed:
	case <-down:
	}
}
