// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package socket

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"
)

// ServeHTTP runs server until ctx ends, and then gives the requests in flight time to finish.
func ServeHTTP(ctx context.Context, l net.Listener, grace time.Duration, server *http.Server) error {
	defer server.Close()
	var err error
	stopped := make(chan struct{})
	go func() {
		err = server.Serve(l)
		close(stopped)
	}()
	select {
	case <-stopped:
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	_ = server.Shutdown(drain) // Close cuts off the remaining requests
	<-stopped                  // with http.ErrServerClosed
	return nil
}
