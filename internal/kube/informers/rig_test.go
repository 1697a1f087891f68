// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/logs/logstest"
)

func TestMain(m *testing.M) {
	if kubeconfig := os.Getenv(followEnv); kubeconfig != "" {
		followUntilEOF(kubeconfig)
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

const (
	statusKey   = "k8s.v1.cni.cncf.io/network-status"
	networksKey = "k8s.v1.cni.cncf.io/networks"
)

// long is a timeout that only a hung test reaches.
const long = 30 * time.Second

// rig is a Cluster that runs against a server.
type rig struct {
	*Cluster
	t    *testing.T
	s    *kubetest.Server
	logs *logstest.Buffer
	stop func() // and wait

	mu   sync.Mutex
	emit []Ref
}

func start(t *testing.T, s *kubetest.Server, edit func(cluster, user map[string]any)) *rig {
	t.Helper()
	return startWith(t, s, edit, func(*Cluster) {})
}

func startWith(t *testing.T, s *kubetest.Server, edit func(cluster, user map[string]any), before func(*Cluster)) *rig {
	t.Helper()
	r := &rig{t: t, s: s, logs: &logstest.Buffer{}}
	c, err := New(Config{NodeName: "n1", Kubeconfig: s.Kubeconfig(edit)}, slog.New(slog.NewTextHandler(r.logs, nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.Cluster = c
	before(c)
	c.NotifyPods(func(ref Ref) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.emit = append(r.emit, ref)
	})

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	r.stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Run: %v", err)
			}
		case <-time.After(long):
			t.Error("Run did not return")
		}
	})
	t.Cleanup(r.stop)
	return r
}

// ready waits for both caches.
func (r *rig) ready() *rig {
	r.t.Helper()
	select {
	case <-r.Synced():
	case <-time.After(long):
		r.t.Fatalf("not synced: %v\n%s", r.SyncError(), r.logs)
	}
	return r
}

func (r *rig) names() []string {
	var all []string
	for _, p := range r.Pods() {
		all = append(all, p.Namespace+"/"+p.Name)
	}
	return all
}

// notified waits for the expected number of notifications and compares them in sorted order.
func (r *rig) notified(want ...string) {
	r.t.Helper()
	eventually.True(r.t, "notices of "+strings.Join(want, ", "), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.emit) >= len(want)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []string
	for _, ref := range r.emit {
		all = append(all, ref.Name+" "+ref.UID)
	}
	r.emit = nil
	slices.Sort(all)
	if d := cmp.Diff(want, all); d != "" {
		r.t.Errorf("notices (-want +got):\n%s", d)
	}
}

// pod is a pod of node n1; more is YAML of its metadata.
func pod(name, more string) string {
	return "apiVersion: v1\nkind: Pod\nmetadata: {name: " + name + ", uid: u-" + name + more + "}\nspec: {nodeName: n1}\n"
}
