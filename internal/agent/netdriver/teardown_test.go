// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// fakeRecords holds the records of one pod.
type fakeRecords struct {
	notify func(string)

	mu  sync.Mutex
	all []*recordwatch.Sandbox
	now []*recordwatch.Sandbox // if not nil, Refresh reads this instead of all
}

func (f *fakeRecords) Notify(g func(string)) { f.notify = g }

func (f *fakeRecords) ByPod(string) []*recordwatch.Sandbox {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all
}

func (f *fakeRecords) Refresh(_ context.Context, key journal.Key) (*recordwatch.Sandbox, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := f.all
	if f.now != nil {
		all = f.now
	}
	for _, s := range all {
		if s.Key == key {
			return s, nil
		}
	}
	return nil, nil
}

func (f *fakeRecords) set(all ...*recordwatch.Sandbox) {
	f.mu.Lock()
	f.all = all
	f.mu.Unlock()
	f.notify("u1")
}

func sandboxRecord(id string, undoing bool) *recordwatch.Sandbox {
	return &recordwatch.Sandbox{Undoing: undoing, Sandbox: &record.Sandbox{
		Key:  journal.Key(id + "-eth0"),
		Body: record.Body{Sandbox: plan.Sandbox{ContainerID: id}},
	}}
}

// fakeDetacher records the sandboxes that were detached.
type fakeDetacher struct {
	mu       sync.Mutex
	detached []string
	err      error
}

func (f *fakeDetacher) DetachIf(_ context.Context, id string, over func() bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil && over() {
		f.detached = append(f.detached, id)
	}
	return f.err
}

func (f *fakeDetacher) calls() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.detached)
}

// Devices return once, when the record is being deleted or is gone, but not if the ADD was repeated.
// Failures are retried.
func TestTeardown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := &fakeRecords{}
		h := &fakeDetacher{}
		e := newTeardown(records)
		ctx, cancel := context.WithCancel(t.Context())
		go e.run(ctx, h, slog.New(slog.DiscardHandler))
		expect := func(step string, want ...string) {
			t.Helper()
			synctest.Wait()
			if got := h.calls(); !slices.Equal(got, want) {
				t.Errorf("%s: detached %q, want %q", step, got, want)
			}
		}

		records.set(sandboxRecord("a", false), sandboxRecord("b", false))
		expect("both live")

		records.set(sandboxRecord("a", true), sandboxRecord("b", false))
		records.set(sandboxRecord("a", true), sandboxRecord("b", false))
		expect("a is being undone", "a")
		records.set(sandboxRecord("b", false))
		expect("a is gone", "a")

		records.mu.Lock()
		records.now = []*recordwatch.Sandbox{sandboxRecord("b", false)}
		records.mu.Unlock()
		records.set()
		expect("b was added again meanwhile", "a")

		records.mu.Lock()
		records.now = nil
		records.mu.Unlock()
		records.set(sandboxRecord("b", false))
		expect("b lives", "a")

		h.mu.Lock()
		h.err = errors.New("busy")
		h.mu.Unlock()
		records.set()
		expect("detaching b fails", "a")

		h.mu.Lock()
		h.err = nil
		h.mu.Unlock()
		time.Sleep(detachPause)
		expect("detaching b is retried", "a", "b")

		cancel()
		if len(e.seen) > 0 {
			t.Errorf("%d pods are still tracked", len(e.seen))
		}
	})
}

// slowDetacher blocks until wait is closed.
type slowDetacher struct {
	fakeDetacher
	wait chan struct{}
}

func (s *slowDetacher) DetachIf(ctx context.Context, id string, over func() bool) error {
	<-s.wait
	return s.fakeDetacher.DetachIf(ctx, id, over)
}

// A record appears and disappears while another sandbox is being detached.
func TestTeardownShortLivedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := &fakeRecords{}
		h := &slowDetacher{wait: make(chan struct{})}
		e := newTeardown(records)
		ctx, cancel := context.WithCancel(t.Context())
		go e.run(ctx, h, slog.New(slog.DiscardHandler))
		records.set(sandboxRecord("a", true))
		synctest.Wait()
		records.set(sandboxRecord("a", true), sandboxRecord("b", false))
		records.set(sandboxRecord("a", true))
		records.set()
		close(h.wait)
		synctest.Wait()
		if got := h.calls(); !slices.Equal(got, []string{"a", "b"}) || len(e.seen) > 0 {
			t.Errorf("detached %q; %d pods are still tracked", got, len(e.seen))
		}
		cancel()
	})
}
