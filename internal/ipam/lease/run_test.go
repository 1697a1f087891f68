// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weftnet/weft/internal/ipam"
)

// TestRun uses real goroutines, unlike the simulation.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var undone sync.Map
		store := NewMemory()
		a := New(Config{
			Store:   store,
			Node:    "a",
			Journal: func() (string, error) { return "j", nil },
			Check: func(h Holder, _ netip.Addr) (ipam.TokenState, error) {
				if _, ok := undone.Load(h.Record); ok {
					return ipam.TokenAbsent, nil
				}
				return ipam.TokenLive, nil
			},
		})
		want := func(held int) {
			t.Helper()
			synctest.Wait()
			leases, _ := store.List(t.Context(), "a")
			if got := a.Stats(); len(leases) != held || got != (Stats{Held: held, Allocated: 40, Released: uint64(40 - held)}) {
				t.Errorf("%d leases and %+v, want %d held", len(leases), got, held)
			}
		}

		ctx, stop := context.WithCancel(t.Context())
		go a.Run(ctx)
		for i := range 20 {
			go func() { // both spaces fill up with the same addresses
				id := strconv.Itoa(i)
				red := single
				blue := lowest(single)
				red.Tokens = []string{"red" + id}
				blue.Tokens = []string{"blue" + id}
				blue.Space = "blue"
				blue.Network = "ns/blue"
				if _, err := a.Allocate(ctx, Owner{Record: id}, []ipam.Request{red, blue}); err != nil {
					t.Error(err)
				}
			}()
		}
		want(40)

		undone.Store("0", true)
		undone.Store("1", true)
		a.Changed("0")
		want(38)

		stop() // releases record 1, whose change was not reported
		want(36)
	})
}
