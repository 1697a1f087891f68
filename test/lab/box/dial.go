// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package box

import (
	"context"
	"net"
)

// DialContext connects to an IP address and port from the box's network namespace.
func (b *Box) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = onThread(func() error {
		if err := enter(b.PID(), "net"); err != nil {
			return err
		}
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
