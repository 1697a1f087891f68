// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/wake"
)

// Dial connects to a planner's Unix socket. Errors have code 11, and wrap syscall.ENOENT or
// syscall.ECONNREFUSED if no agent is running.
func Dial(ctx context.Context, socket string) (*Client, error) {
	c := &Client{name: "planner at " + socket}
	backoff := wake.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		// Connecting never blocks: a full backlog returns EAGAIN.
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
		if err == nil {
			c.conn = conn
			return c, nil
		}
		if errors.Is(err, syscall.EAGAIN) {
			if backoff.Wait(ctx) {
				continue
			}
			err = context.Cause(ctx)
		} else if errno, ok := errors.AsType[syscall.Errno](err); ok {
			err = errno // c.name already has the path
		}
		return nil, c.errorf(cnierr.TryLater, err, "connect: %v", err)
	}
}
