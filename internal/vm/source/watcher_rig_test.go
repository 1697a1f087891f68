// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weftnet/weft/internal/vm/libvirttest"
)

// startWatcher runs a Watcher inside a synctest bubble. latest returns its current snapshot.
func startWatcher(t *testing.T, f *libvirttest.Fake) (_ *Watcher, latest func() Snapshot) {
	t.Helper()
	var mu sync.Mutex
	var last Snapshot
	w := NewWatcher(Config{
		Dial: func(context.Context) (net.Conn, error) {
			silent := false
			f.Set(func() { silent = f.Silent && f.State == 0 })
			if silent {
				return nil, errors.New("no listener")
			}
			return f.Dial(), nil
		},
		URIs:   []string{"qemu:///session"},
		Domain: "ns_vm",
		Log:    slog.New(slog.DiscardHandler),
		Changed: func(s Snapshot) {
			mu.Lock()
			defer mu.Unlock()
			last = s
		},
	})

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
		f.Drop()
		synctest.Wait()
	})
	return w, func() Snapshot {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return last
	}
}
