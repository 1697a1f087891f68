// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/weftnet/weft/internal/agent/cni/linkwatch"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/wake"
)

// newIdleEnforcer returns an Enforcer whose caches run, but whose workers do not.
func newIdleEnforcer(t *testing.T, manifests string) (*Enforcer, *kubetest.Server) {
	t.Helper()
	kerneltest.LoopbackUp(t)
	server := kubetest.New(t)
	server.Apply(manifests)

	e := startCaches(t, server)
	eventually.True(t, "the caches", func() bool { return wake.Closed(e.Cluster.Synced()) && wake.Closed(e.caches.policies.Synced()) })
	return e, server
}

// newEnforcer runs only the caches that the Enforcer shares with the agent.
func newEnforcer(t *testing.T, server *kubetest.Server) *Enforcer {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	cluster, err := informers.New(informers.Config{NodeName: "n1", Kubeconfig: server.Kubeconfig(nil), Policies: true}, log)
	if err != nil {
		t.Fatal(err)
	}
	e := New(Options{Cluster: cluster, Records: recordwatch.New(t.TempDir(), log), Links: linkwatch.New(linkwatch.Options{}, log), Ledger: LedgerIn(t.TempDir())}, log)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(e.queue.ShutDown)
	running.Go(func() { cluster.Run(t.Context()) })
	running.Go(func() { e.Records.Run(t.Context()) })
	return e
}

func startCaches(t *testing.T, server *kubetest.Server) *Enforcer {
	t.Helper()
	e := newEnforcer(t, server)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { e.caches.run(t.Context()) })
	return e
}

// Old policies would remove filters. The node's pods must not wait for etcd, because every ADD waits for them.
func TestOnlyTheNodesPodsComeFromTheCacheOfALaggingServer(t *testing.T) {
	kerneltest.LoopbackUp(t)
	server := kubetest.New(t)
	server.ListOnlyFromCache(true)

	e := startCaches(t, server)

	eventually.True(t, "the node's pods", func() bool { return wake.Closed(e.Cluster.Synced()) })
	eventually.True(t, "the answers", func() bool { return !e.caches.policies.Loading() && !e.caches.namespaces.Loading() })
	assert.False(t, wake.Closed(e.caches.policies.Synced()), "the policies count as complete")
	assert.False(t, wake.Closed(e.caches.namespaces.Synced()), "the namespaces count as complete")

	server.ListOnlyFromCache(false)
	eventually.NoError(t, "the policies", e.caches.policies.SyncError)
	eventually.NoError(t, "the namespaces", e.caches.namespaces.SyncError)
}

// Otherwise doctor would show a fault for a healthy agent until its next periodic report.
func TestEndOfTheFirstListsIsAnnounced(t *testing.T) {
	kerneltest.LoopbackUp(t)
	e := newEnforcer(t, kubetest.New(t))
	ctx, stop := context.WithTimeout(t.Context(), eventually.Timeout)
	defer stop()
	reported := e.Err()
	require.ErrorContains(t, reported, "the initial list has not finished")
	e.Listed = func() {
		reported = e.Err()
		stop()
	}

	require.NoError(t, e.Run(ctx))

	assert.NoError(t, reported)
}

func TestPanicEndsTheEnforcer(t *testing.T) {
	kerneltest.LoopbackUp(t)
	e := newEnforcer(t, kubetest.New(t))
	e.Listed = func() { panic("bug") }

	eventually.Panics(t, e.Run)
}

func TestPoliciesAreParsedOnlyWhileTheirNamespaceHasALocalPod(t *testing.T) {
	e, server := newIdleEnforcer(t, `{kind: MultiNetworkPolicy, metadata: {name: p, namespace: here}, spec: {}}
---
{kind: MultiNetworkPolicy, metadata: {name: p, namespace: elsewhere}, spec: {}}
---
{kind: Pod, metadata: {name: a, namespace: here}, spec: {nodeName: n1}}
---
{kind: Pod, metadata: {name: a, namespace: elsewhere}, spec: {nodeName: n2}}`)
	e.updateNamespace("here")
	e.updateNamespace("elsewhere")
	if len(e.caches.parsed) != 1 || len(e.caches.parsed["here"]) != 1 {
		t.Errorf("got %v, want only the policy of the namespace with a local pod", e.caches.parsed)
	}
	server.Delete("pods", "here", "a")
	eventually.True(t, "the parsed policy to be dropped", func() bool { return e.updateNamespace("here") && len(e.caches.parsed) == 0 })
}

func TestWatchesOfPeersAreBounded(t *testing.T) {
	app := func(i int) labels.Selector { return labels.SelectorFromSet(labels.Set{"app": fmt.Sprint("a", i)}) }
	for name, c := range map[string]struct {
		ask  func(r *peerReader, i int)
		most int
		wide podQuery
	}{
		"many selectors":  {func(r *peerReader, i int) { r.peers([]string{"own"}, app(i)) }, 1, podQuery{"own", ""}},
		"many namespaces": {func(r *peerReader, i int) { r.peers([]string{fmt.Sprint("n", i)}, app(0)) }, maxWatches + 1, podQuery{"", "app=a0"}},
		"many of both":    {func(r *peerReader, i int) { r.peers([]string{fmt.Sprint("n", i)}, app(i)) }, 2*maxWatches + 1, podQuery{}},
		"few namespaces":  {func(r *peerReader, i int) { r.peers([]string{"a", "b"}, app(i)) }, 2, podQuery{"b", ""}},
		"a long selector": {func(r *peerReader, _ int) {
			r.peers(strings.Fields("a b c d e"), labels.SelectorFromValidatedSet(labels.Set{"app": strings.Repeat("a", maxSelector)}))
		}, 5, podQuery{"e", ""}},
	} {
		t.Run(name, func(t *testing.T) {
			e, _ := newIdleEnforcer(t, "")
			peers := e.caches.peers
			peers.end() // no request is needed
			r := peers.reader("own")
			for i := range 200 {
				c.ask(r, i)
			}
			if len(peers.watches) > c.most || peers.watches[c.wide] == nil {
				t.Errorf("got %d watches, want at most %d, including one of the %s", len(peers.watches), c.most, c.wide)
			}
		})
	}
}
