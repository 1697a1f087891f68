// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientrest "k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/metrics"
)

// cluster is what a Controller finds at its start. A test edits it, and then calls start or check.
type cluster struct {
	t        *testing.T
	server   *kubetest.Server
	store    *lease.API
	events   *events.FakeRecorder
	warnings strings.Builder // of the log

	pod   corev1.Pod
	set   metav1.PartialObjectMetadata
	claim lease.Claim
	lease *lease.Lease
}

// newCluster returns a cluster that needs no repair. The pod db-0 of the StatefulSet db runs on node a, and
// has 10.0.0.9 from its claim on the sticky network ns/data.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, server: kubetest.New(t), events: events.NewFakeRecorder(100)}
	c.server.Apply(`{kind: ConfigMap, metadata: {namespace: weft, name: ` + lease.NodeList + `}}`)
	c.applyNode("a", "192.0.2.1")
	c.applyNetwork("data", sticky)

	owner := metav1.OwnerReference{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", UID: "set", Controller: new(true)}
	c.set.Kind = owner.Kind
	c.set.ObjectMeta = metav1.ObjectMeta{Namespace: "ns", Name: owner.Name, UID: owner.UID}
	c.pod.Kind = "Pod"
	c.pod.ObjectMeta = metav1.ObjectMeta{Namespace: "ns", Name: "db-0", OwnerReferences: []metav1.OwnerReference{owner}}

	claim := lease.Claim{
		Kind:      "IPAMClaim",
		Namespace: "ns", Name: "db-0.net1",
		Spec:   lease.ClaimSpec{Network: "data", Interface: "net1"},
		Status: lease.ClaimStatus{IPs: []string{"10.0.0.9/24"}},
	}
	c.claim, _ = claim.OwnedBy(owner).Recorded()

	holder := lease.Holder{Node: "a", Pod: lease.Reference{Namespace: "ns", Name: "db-0"}}
	c.lease = lease.WithoutBackup(lease.Object("", "ns/data", netip.MustParseAddr("10.0.0.9"), holder))
	c.lease.Spec.Claim = &lease.Reference{Namespace: "ns", Name: claim.Name}
	return c
}

func (c *cluster) applyNode(name, ip string) {
	c.server.Apply(`{kind: Node, metadata: {namespace: "", name: ` + name + `},
		status: {addresses: [{type: InternalIP, address: ` + ip + `}]}}`)
}

func (c *cluster) applyNetwork(name, keys string) {
	c.server.Apply(`{kind: NetworkAttachmentDefinition, metadata: {namespace: ns, name: ` + name + `},
		spec: {config: '{"type":"macvlan","ipam":{"type":"weft-ipam",` + keys + `}}'}}`)
}

// controller stores the objects, and returns a Controller whose cache runs.
func (c *cluster) controller(interval time.Duration) *Controller {
	c.t.Helper()
	conn := &clientrest.Config{Host: c.server.URL()}
	watched, err := cache.New(conn, cache.Features{IPAM: true, Namespace: "weft"}, slog.New(slog.DiscardHandler))
	require.NoError(c.t, err)
	c.store, err = lease.Connect(conn)
	require.NoError(c.t, err)

	c.server.PutObject(&c.pod)
	c.server.PutObject(&c.set)
	c.server.PutObject(&c.claim)
	manifest, err := json.Marshal(c.lease) // PutObject would add an empty namespace, which fails every update
	require.NoError(c.t, err)
	c.server.Apply(string(manifest))

	controller := New(Config{
		Store:        c.store,
		Cache:        watched,
		Namespace:    "weft",
		Interval:     interval,
		NodeGrace:    lease.DefaultNodeGrace,
		ReleaseDelay: lease.DefaultReleaseDelay,
		Events:       c.events,
		Metrics:      metrics.New("test"),
		Log:          slog.New(slog.NewTextHandler(&c.warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})

	networks := watched.Subscribe("NADs")
	watched.NADs.Watch(networks, nil)
	go watched.Start(c.t.Context())
	eventually.NoError(c.t, "the cache syncs", controller.SyncError)
	eventually.NoError(c.t, "the NADs are listed", networks.SyncError) // Start waits only briefly for them
	return controller
}

// start runs a Controller.
func (c *cluster) start(interval time.Duration) (stop func()) {
	c.t.Helper()
	controller := c.controller(interval)

	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	running.Go(func() { assert.NoError(c.t, controller.Start(ctx)) })
	return func() {
		cancel()
		running.Wait()
	}
}

// check runs a Controller for exactly one check. It stops the second at its list of claims.
func (c *cluster) check() {
	c.t.Helper()
	c.server.Inject(kubetest.Fault{Verb: "list", Resource: "ipamclaims", Skip: 1, Hang: true})
	stop := c.start(time.Millisecond)
	eventually.True(c.t, "the second check starts", func() bool { return c.server.Count("list", "ipamclaims") > 1 })
	stop()
}

func (c *cluster) storedClaim() lease.Claim {
	c.t.Helper()
	claim, err := c.store.Claim(c.t.Context(), c.claim.Namespace, c.claim.Name)
	require.NoError(c.t, err)
	return claim
}

func (c *cluster) storedLease() *lease.Lease {
	c.t.Helper()
	l, err := c.store.Get(c.t.Context(), c.lease.Name)
	require.NoError(c.t, err)
	return l
}
