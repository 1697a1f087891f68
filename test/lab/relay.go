// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/weftnet/weft/test/lab/box"
)

// A relay forwards TCP connections, and can have an outage. The zero value has one.
type relay struct {
	mu   sync.Mutex
	down chan struct{} // closed when an outage starts, and nil during it
}

// setUp ends or starts an outage, which closes all connections.
func (r *relay) setUp(up bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case up && r.down == nil:
		r.down = make(chan struct{})
	case !up && r.down != nil:
		close(r.down)
		r.down = nil
	}
}

// forward copies data between a client and an address in a box, until either closes or an outage starts. If it
// cannot connect, it returns false and has not used the client.
func (r *relay) forward(ctx context.Context, client net.Conn, b *box.Box, address string) bool {
	r.mu.Lock()
	down := r.down
	r.mu.Unlock()
	if down == nil {
		return false
	}

	server, err := b.DialContext(context.WithoutCancel(ctx), "tcp", address)
	if err != nil {
		return false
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
	return true
}

// serveConnections calls handle for each connection and then closes it, until the listener is closed.
func serveConnections(listener net.Listener, handle func(net.Conn)) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			handle(conn)
		}()
	}
}
