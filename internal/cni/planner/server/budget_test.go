// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
)

// The budget in these tests fits two base64-encoded large configurations.
const (
	testBudget = 1 << 20
	largeConf  = testBudget / 3
)

func largeRequest(id string) protocol.PlanRequest {
	req := request(id)
	req.Conf = bytes.Repeat([]byte(" "), largeConf)
	return req
}

func smallBudget(s *Server) { s.budget, s.arrive = semaphore.NewWeighted(testBudget), long }

// waitForBudget waits until the whole budget is free.
func (r *rig) waitForBudget() {
	r.t.Helper()
	eventually.True(r.t, "the budget to be released", func() bool { return r.budget.TryAcquire(testBudget) })
	r.budget.Release(testBudget)
}

// Concurrent large requests stay within the budget, and all requests are answered.
func TestLargeRequests(t *testing.T) {
	var mu sync.Mutex
	under, most := 0, 0
	r := start(t, socketPath(t), func(ctx context.Context, req protocol.Request) protocol.Response {
		mu.Lock()
		under += len(req.Plan.Conf)
		most = max(most, under)
		mu.Unlock()
		defer func() {
			mu.Lock()
			under -= len(req.Plan.Conf)
			mu.Unlock()
		}()
		return echo(ctx, req)
	}, smallBudget)

	var all sync.WaitGroup
	for i := range 16 {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*long)
			defer cancel()
			c, err := protocol.Dial(ctx, r.path)
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			id := fmt.Sprint(i)
			if p, err := c.Plan(ctx, largeRequest(id), nil); err != nil || p.PodName != id {
				t.Errorf("answer %v, %v", p, err)
			}
		})
	}
	for i := range 8 {
		r.asks(fmt.Sprint("small", i))
	}
	all.Wait()

	if most > testBudget || most < largeConf {
		t.Errorf("%d bytes were held at once, of at most %d", most, testBudget)
	}
	r.waitForBudget()
}

// A client that announces a large request and never sends it delays others only until its timeout, and
// does not delay shutdown.
func TestStalledRequest(t *testing.T) {
	promise := func(r *rig) {
		// Hold one byte until the request queues, so that it cannot time out unobserved.
		if !r.budget.TryAcquire(1) {
			t.Fatal("the budget is not free at the start")
		}
		defer r.budget.Release(1)
		c := r.conn()
		if _, err := c.Write(binary.BigEndian.AppendUint32(nil, testBudget)); err != nil {
			t.Fatal(err)
		}
		eventually.True(t, "the request to queue", func() bool {
			free := r.budget.TryAcquire(1)
			if free {
				r.budget.Release(1)
			}
			return !free
		})
	}

	r := start(t, socketPath(t), echo, func(s *Server) { smallBudget(s); s.arrive = 50 * time.Millisecond })
	promise(r)
	r.asks("after it")
	r.waitForBudget()

	r = start(t, socketPath(t), echo, smallBudget)
	promise(r)
	waiting := make(chan error, 1)
	go func() { _, err := ask(t.Context(), r.path, "waits"); waiting <- err }()
	if err := r.stop(); err != nil {
		t.Error(err)
	}
	if err := <-waiting; err == nil {
		t.Error("a request waiting for budget was answered after shutdown")
	}
}
