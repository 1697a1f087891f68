// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/ipam"
)

// nodeStore answers for the Node with a function.
type nodeStore struct {
	*Memory

	node func(context.Context) (Node, error)
}

func (s nodeStore) Node(ctx context.Context, _ string) (Node, error) { return s.node(ctx) }

func TestStoppingAgentWaitsForDELsOnlyOnANodeThatIsNotReady(t *testing.T) {
	const lateDEL = 2 * leasePoll
	ready := func(context.Context) (Node, error) { return Node{Ready: true}, nil }
	notReady := func(context.Context) (Node, error) { return Node{}, nil }
	silent := func(ctx context.Context) (Node, error) {
		<-ctx.Done()
		return Node{}, ctx.Err()
	}

	for name, c := range map[string]struct {
		node     func(context.Context) (Node, error)
		del      time.Duration // after the agent was told to stop
		stopTime time.Duration
		leases   int
	}{
		"a graceful shutdown":            {notReady, lateDEL - time.Millisecond, lateDEL, 0},
		"the pod runs on":                {notReady, never, shutdownWait, 1},
		"an upgrade on a ready node":     {ready, never, 0, 1},
		"the API server does not answer": {silent, never, readyTimeout, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reads atomic.Int32
				store := nodeStore{NewMemory(), func(ctx context.Context) (Node, error) {
					reads.Add(1)
					return c.node(ctx)
				}}
				deleted := time.Now().Add(c.del)
				a := New(Config{
					Store:   store,
					Node:    "a",
					Journal: func() (string, error) { return "j", nil },
					Check: func(Holder, netip.Addr) (ipam.TokenState, error) {
						if time.Now().Before(deleted) {
							return ipam.TokenLive, nil
						}
						return ipam.TokenAbsent, nil
					},
				})
				r := single
				r.Tokens = []string{"token"}
				_, err := a.Allocate(t.Context(), Owner{Record: "record"}, []ipam.Request{r})
				require.NoError(t, err)
				stopped, stop := context.WithCancel(t.Context())
				stop()
				start := time.Now()

				require.NoError(t, a.Run(stopped))

				assert.Equal(t, c.stopTime, time.Since(start), "time to stop")
				leases, err := store.List(t.Context(), "a")
				require.NoError(t, err)
				assert.Len(t, leases, c.leases)
				assert.EqualValues(t, 1, reads.Load(), "reads of the Node")
			})
		})
	}
}
