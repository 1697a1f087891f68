// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package slots

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

func TestLook(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	look := func() Usage {
		t.Helper()
		u, err := ReadUsage(state, 4)
		must(t, err)
		return u
	}
	if u := look(); u != (Usage{Limit: 4, Kept: 1}) {
		t.Errorf("before first use: %+v", u)
	}
	if _, err := os.Stat(state); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Look created the directory: %v", err)
	}
	p, err := Open(state, 4)
	must(t, err)
	var slots []*os.File
	for range 3 { // all unreserved slots
		slot, err := p.Take(t.Context(), false)
		must(t, err)
		slots = append(slots, slot)
	}
	if u := look(); u != (Usage{Limit: 4, Kept: 1, InUse: 3}) {
		t.Errorf("three in use: %+v", u)
	}

	// Two wait: one at the gate, one behind it.
	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	for range 2 {
		waiters.Go(func() {
			if slot, err := p.Take(ctx, false); !errors.Is(err, ErrBusy) {
				t.Errorf("Take() = %v, %v; want ErrBusy", slot, err)
			}
		})
	}
	eventually.True(t, "two waiting calls", func() bool { return look() == Usage{Limit: 4, Kept: 1, InUse: 3, Waiting: 2} })
	// ReadUsage leaves no lock behind.
	urgent, err := p.Take(t.Context(), true)
	must(t, err)
	if u := look(); u.InUse != 4 {
		t.Errorf("with another urgent call: %+v", u)
	}
	cancel()
	waiters.Wait()
	for _, slot := range append(slots, urgent) {
		Release(slot)
	}
	if u := look(); u.InUse != 0 {
		t.Errorf("all are free: %+v", u)
	}
}
