// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"net"
)

// proxyAddress is the API server's address on a bare node.
const proxyAddress = "127.0.0.1:6443"

// SetAPIReachable starts or ends an outage of the API server for this node. An outage closes all
// connections, so a request in flight may take effect without an answer.
func (n *BareNode) SetAPIReachable(reachable bool) {
	n.api.setUp(reachable)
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
	go serveConnections(listener, func(client net.Conn) {
		n.api.forward(ctx, client, n.cp.box, net.JoinHostPort(managementIP, servicePort))
	})
	return nil
}
