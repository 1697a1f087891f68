// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/agent/cni/applier"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/proc"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(inNamespaces{m}) }

// inNamespaces lets goleak run the tests through kerneltest.Main.
type inNamespaces struct{ m *testing.M }

func (n inNamespaces) Run() int { return kerneltest.Main(n.m) }

// node fakes the records, the pod cache and the Runner.
type node struct {
	mu       sync.Mutex
	synced   chan struct{}
	records  map[journal.Key]*recordwatch.Sandbox
	pod      applier.PodState
	answer   func(apply.Request) (apply.Response, error)
	begin    time.Time
	requests []string // "key after"
	at       int      // requests in flight
	most     int
}

func (n *node) Synced() <-chan struct{} { return n.synced }

func (n *node) Flush(context.Context) {}

func (n *node) Sandboxes() []*recordwatch.Sandbox {
	n.mu.Lock()
	defer n.mu.Unlock()
	var all []*recordwatch.Sandbox
	for _, key := range []journal.Key{"a-eth0", "b-eth0", "w-eth0"} {
		if s := n.records[key]; s != nil {
			all = append(all, s)
		}
	}
	return all
}

func (n *node) knows(planner.PodRef) applier.PodState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pod
}

func (n *node) Do(_ context.Context, host string, req apply.Request) (apply.Response, error) {
	n.mu.Lock()
	n.at++
	n.most = max(n.most, n.at)
	if host != "host" {
		n.requests = append(n.requests, "on "+host)
	}
	n.requests = append(n.requests, string(req.Key)+" "+time.Since(n.begin).String())
	n.mu.Unlock()
	time.Sleep(time.Second)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.at--
	res, err := n.answer(req)
	if err == nil && res.Outcome == apply.Done {
		delete(n.records, req.Key)
	}
	return res, err
}

func done(apply.Request) (apply.Response, error) { return apply.Response{Outcome: apply.Done}, nil }

// run runs orphan cleanup for d and returns the counts.
func run(t *testing.T, n *node, d time.Duration, then func()) map[string]uint64 {
	t.Helper()
	n.begin = time.Now()
	a := applier.New(applier.Options{Runner: n, Records: n, PodState: n.knows}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	var ended error
	var wg sync.WaitGroup
	wg.Go(func() { ended = a.RunCleanup(ctx) })
	time.Sleep(d)
	if then != nil {
		then()
		time.Sleep(d)
	}
	cancel()
	wg.Wait()
	if ended != nil {
		t.Error(ended)
	}
	return a.CleanupCounts()
}

func newNode(pod applier.PodState, dead bool, keys ...journal.Key) *node {
	n := &node{synced: make(chan struct{}), records: map[journal.Key]*recordwatch.Sandbox{}, pod: pod, answer: done}
	close(n.synced)
	n.records["w-eth0"] = &recordwatch.Sandbox{ // a running sandbox
		Sandbox: &record.Sandbox{Key: "w-eth0", Finished: true, Body: record.Body{Host: "host"}},
		Begun:   time.Unix(2, 0),
	}
	for _, key := range keys {
		n.records[key] = &recordwatch.Sandbox{
			Sandbox:      &record.Sandbox{Key: key, Finished: true},
			PodNamespace: "default",
			PodName:      "p",
			PodUID:       "u-" + string(key),
			Begun:        time.Unix(1, 0),
			Dead:         dead,
		}
	}
	return n
}

// Orphans are cleaned up after the grace period, one at a time and once.
func TestOrphansOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodMissing, false, "a-eth0", "b-eth0")
		counts := run(t, n, time.Hour, nil)
		if diff := cmp.Diff([]string{"a-eth0 2m0s", "b-eth0 2m1s"}, n.requests); diff != "" || n.most != 1 {
			t.Errorf("%d at a time; %s", n.most, diff)
		}
		if diff := cmp.Diff(map[string]uint64{"done": 2}, counts); diff != "" {
			t.Error(diff)
		}
	})
}

func TestOrphansOfAnotherBootAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodUnknown, true, "a-eth0")
		run(t, n, time.Minute, nil)
		if diff := cmp.Diff([]string{"a-eth0 0s"}, n.requests); diff != "" {
			t.Error(diff)
		}
	})
}

func TestNoOrphans(t *testing.T) {
	for name, n := range map[string]func() *node{
		"the pod is known":    func() *node { return newNode(applier.PodExists, false, "a-eth0") },
		"the cache is behind": func() *node { return newNode(applier.PodUnknown, false, "a-eth0") },
		"no pod of Kubernetes": func() *node {
			n := newNode(applier.PodMissing, false, "a-eth0")
			n.records["a-eth0"].PodName = ""
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := n()
				run(t, n, time.Hour, nil)
				if len(n.requests) > 0 {
					t.Errorf("requests %v", n.requests)
				}
			})
		})
	}
}

// Nothing is cleaned up before all records are loaded.
func TestNothingBeforeTheRecordsAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodUnknown, true, "a-eth0")
		n.synced = make(chan struct{})
		run(t, n, time.Hour, func() {
			if len(n.requests) > 0 {
				t.Errorf("requests %v", n.requests)
			}
			close(n.synced)
		})
		if len(n.requests) != 1 {
			t.Errorf("requests %v", n.requests)
		}
	})
}

// A failing cleanup backs off and does not block other orphans.
func TestCleanupBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodUnknown, true, "a-eth0", "b-eth0")
		n.answer = func(req apply.Request) (apply.Response, error) {
			if req.Key == "a-eth0" {
				return apply.Response{}, errors.New("busy (code 16)")
			}
			return done(req)
		}
		counts := run(t, n, time.Hour, nil)
		want := []string{
			"a-eth0 0s", "b-eth0 1s", "a-eth0 20s", "a-eth0 50s", "a-eth0 1m40s", "a-eth0 3m10s", "a-eth0 6m0s",
			"a-eth0 11m30s", "a-eth0 21m40s", "a-eth0 31m50s", "a-eth0 42m0s", "a-eth0 52m10s",
		}
		if diff := cmp.Diff(want, n.requests); diff != "" {
			t.Error(diff)
		}
		if diff := cmp.Diff(map[string]uint64{"done": 1, "failed": 11}, counts); diff != "" {
			t.Error(diff)
		}
	})
}

// TestPlugin checks the request and response handling against a script.
func TestPlugin(t *testing.T) {
	dir := t.TempDir()
	p := applier.Plugin{Binary: filepath.Join(dir, "weft-cni"), Conf: filepath.Join(dir, "conf")}
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	host, err := proc.Namespaces("self")
	if err != nil {
		t.Fatal(err)
	}
	order := apply.Request{Task: apply.Undo, Key: "a-eth0", Begun: time.Unix(1, 0).UTC()}
	fails := func(want string) {
		t.Helper()
		if _, err := p.Do(t.Context(), host, order); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	fails("published configuration")
	write(p.Conf, `{"name":"weft"}`)
	fails("no plugins")
	write(p.Conf, `{"name":"weft","cniVersion":"1.1.0","plugins":[{"type":"weft-cni","stateDir":"/s"}]}`)
	fails("no such file")

	write(p.Binary, "#!/bin/sh\ncat > "+dir+"/order; echo '{\"version\":1,\"outcome\":\"kept\",\"reason\":\"'$1'\"}'\n")
	res, err := p.Do(t.Context(), host, order)
	if diff := cmp.Diff(apply.Response{Version: 1, Outcome: apply.Kept, Reason: "apply"}, res); err != nil || diff != "" {
		t.Error(err, diff)
	}
	if a, err := p.Do(t.Context(), "net:[1] mnt:[2]", order); err != nil || a.Outcome != apply.Unsure {
		t.Errorf("elsewhere: %v, %v", a, err)
	}

	b, err := os.ReadFile(filepath.Join(dir, "order"))
	if err != nil {
		t.Fatal(err)
	}
	got, err := apply.Parse(b)
	order.Version = 1
	order.Conf = []byte(`{"type":"weft-cni","stateDir":"/s","cniVersion":"1.1.0","name":"weft"}`)
	if diff := cmp.Diff(order, got); err != nil || diff != "" {
		t.Error(err, diff)
	}

	write(p.Binary, "#!/bin/sh\necho '{\"code\":11,\"msg\":\"wait\"}'; exit 1\n")
	fails("wait (code 11)")
	write(p.Binary, "#!/bin/sh\necho oops >&2; exit 1\n")
	fails("oops")
	write(p.Binary, "#!/bin/sh\necho '{\"version\":7}'\n")
	fails("version 7")
}

// A failed cleanup is listed with its reason and next attempt until it succeeds.
func TestRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(applier.PodMissing, true, "a-eth0")
		n.answer = func(apply.Request) (apply.Response, error) {
			return apply.Response{}, errors.New("the plugin is not there")
		}
		n.begin = time.Now()

		a := applier.New(applier.Options{Runner: n, Records: n, PodState: n.knows}, slog.New(slog.DiscardHandler))
		var cleanup sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		cleanup.Go(func() { a.RunCleanup(ctx) })

		time.Sleep(5 * time.Second)
		want := []applier.Retry{{
			Key:    "a-eth0",
			Begun:  time.Unix(1, 0),
			Tries:  1,
			Until:  n.begin.Add(11 * time.Second),
			Reason: "failed: the plugin is not there",
		}}
		if diff := cmp.Diff(want, a.Retries()); diff != "" {
			t.Error(diff)
		}

		n.mu.Lock()
		n.answer = done
		n.mu.Unlock()
		time.Sleep(time.Minute)
		if got := a.Retries(); len(got) != 0 {
			t.Errorf("retries after a successful cleanup: %v", got)
		}

		cancel()
		cleanup.Wait()
	})
}
