// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"
)

// drainTime fits into the pod's grace period, together with its preStop hook and the operator's shutdown.
const drainTime = 2 * time.Second

// A Drain moves the API server away from a replica that is about to stop. The API server keeps using a connection
// after its endpoint is gone, and would lose the request that meets the shutdown.
//
// Until then connections stay open, because each new one can lead to a replica that has just died. The zero value is
// ready for use.
type Drain struct{ started atomic.Bool }

// After starts the drain when ctx ends, and returns a context that ends with the drain.
func (d *Drain) After(ctx context.Context) context.Context {
	drained, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		d.started.Store(true)
		time.AfterFunc(drainTime, cancel)
	})
	return drained
}

// Handler wraps next, and closes the connection of each request that arrives during the drain.
func (d *Drain) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.started.Load() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
