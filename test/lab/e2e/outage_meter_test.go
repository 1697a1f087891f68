// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"iter"
	"net"
	"sync"
	"time"
)

// ticks yields every 100 ms until ctx ends.
func ticks(ctx context.Context) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(100 * time.Millisecond)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

// outageMeter opens a connection from the router to a server every 100 ms.
type outageMeter struct {
	mu         sync.Mutex
	lastAnswer time.Time
	longestGap time.Duration
	failed     int
}

func (r *homeRig) meter(address string) *outageMeter {
	m := &outageMeter{}
	var attempts sync.WaitGroup
	r.t.Cleanup(attempts.Wait)
	attempts.Go(func() {
		for range ticks(r.t.Context()) {
			attempts.Go(func() {
				m.record(r.router.do(func() error {
					conn, err := net.DialTimeout("tcp", address+":80", 500*time.Millisecond)
					if err == nil {
						err = conn.Close()
					}
					return err
				}))
			})
		}
	})
	return m
}

func (m *outageMeter) record(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.failed++
		return
	}
	if !m.lastAnswer.IsZero() {
		m.longestGap = max(m.longestGap, time.Since(m.lastAnswer))
	}
	m.lastAnswer = time.Now()
}

func (m *outageMeter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.longestGap = 0
	m.failed = 0
}

func (m *outageMeter) failures() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failed
}

func (m *outageMeter) longest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.longestGap.Round(10 * time.Millisecond)
}

func (m *outageMeter) silence() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastAnswer)
}

// awaitAnswer waits for an answer that arrives after the call.
func (m *outageMeter) awaitAnswer(r *rig) {
	start := time.Now()
	r.wait("the server to answer", func() error {
		if m.silence() > time.Since(start) {
			return errors.New("it does not")
		}
		return nil
	})
}
