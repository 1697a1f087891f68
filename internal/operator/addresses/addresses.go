// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package addresses runs the operator's part of IPAM: a lease.Collector, the upkeep of IPAMClaims, and
// the pool metrics.
//
// Every replica watches leases and Nodes. The leader checks its caches periodically, which costs one
// list of NADs and one of IPAMClaims, and a second one of those if a lease has no holder. No allocation waits for it.
package addresses

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clientrest "k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/operator/metrics"
	"github.com/weftnet/weft/internal/wake"
)

const sweepTimeout = 2 * time.Minute

// Config configures a Controller.
type Config struct {
	Conn     *clientrest.Config
	Elected  <-chan struct{} // closed when this process becomes the leader
	Interval time.Duration
	// NodeGrace is how long a Node must be absent to count as dead.
	NodeGrace time.Duration
	Metrics   *metrics.Metrics
	Log       *slog.Logger
}

// Controller is a manager.Runnable.
type Controller struct {
	cfg    Config
	store  *lease.API
	cache  cache.Cache
	synced atomic.Bool
}

// New returns a Controller without contacting the server.
func New(cfg Config) (*Controller, error) {
	store, err := lease.Connect(cfg.Conn)
	if err != nil {
		return nil, err
	}
	scheme := runtime.NewScheme()
	if err := errors.Join(corev1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		return nil, fmt.Errorf("create scheme: %w", err)
	}
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(v1alpha1.GroupVersion().WithKind(v1alpha1.LeaseKind), meta.RESTScopeRoot)
	objects, err := cache.New(cfg.Conn, cache.Options{Scheme: scheme, Mapper: mapper, DefaultTransform: trim, DefaultUnsafeDisableDeepCopy: new(true)})
	if err != nil {
		return nil, fmt.Errorf("create cache: %w", err)
	}
	return &Controller{cfg: cfg, store: store, cache: objects}, nil
}

// trim drops the fields that are not needed.
func trim(object any) (any, error) {
	switch o := object.(type) {
	case *corev1.Node:
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: o.Name, ResourceVersion: o.ResourceVersion},
			Spec:       corev1.NodeSpec{Taints: o.Spec.Taints},
		}, nil
	case *lease.Lease:
		return cache.TransformStripManagedFields()(o)
	}
	return object, nil
}

// API returns the controller's client, whose account may list pods.
func (c *Controller) API() *rest.Client { return c.store.Client() }

// NeedLeaderElection returns false, because standbys watch the cluster too.
func (c *Controller) NeedLeaderElection() bool { return false }

// SyncError returns why the caches are not synced, or nil.
func (c *Controller) SyncError() error {
	if !c.synced.Load() {
		return errors.New("waiting for the initial list of nodes and address leases; check the AddressLease CRD and the ClusterRole weft-operator-ipam")
	}
	return nil
}

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	for _, kind := range []client.Object{&corev1.Node{}, &lease.Lease{}} {
		if _, err := c.cache.GetInformer(ctx, kind, cache.BlockUntilSynced(false)); err != nil {
			return fmt.Errorf("start watches: %w", err)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.cache.Start(ctx) })
	c.synced.Store(c.cache.WaitForCacheSync(ctx))
	select {
	case <-ctx.Done():
	case <-c.cfg.Elected:
		c.lead(ctx)
	}
	return g.Wait()
}

func (c *Controller) lead(ctx context.Context) {
	collector := lease.NewCollector(c.store, c.cfg.NodeGrace, func(l *lease.Lease, cause lease.Cause) {
		c.cfg.Metrics.Reclaimed(string(cause))
		c.cfg.Log.InfoContext(ctx, "reclaimed an address", "address", l.Spec.Address, "network", l.Spec.Network, "reason", cause)
	})
	for ok := ctx.Err() == nil; ok; ok = wake.Pause(ctx, c.cfg.Interval) {
		if err := c.sweep(ctx, collector); err != nil && ctx.Err() == nil {
			c.cfg.Log.WarnContext(ctx, "cannot check all address leases; retrying", "error", err)
		}
	}
}

func (c *Controller) sweep(ctx context.Context, collector *lease.Collector) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	var list v1alpha1.AddressLeaseList
	if err := c.cache.List(ctx, &list); err != nil {
		return err
	}
	leases := make([]*lease.Lease, len(list.Items))
	for i := range list.Items {
		leases[i] = &list.Items[i]
	}
	swept := collector.Sweep(ctx, leases, cachedNodes{lease.Snapshot(c.store.Client().List), c.cache})
	nads, err := c.store.Client().List(ctx, rest.NADs(), "")
	if err == nil {
		c.cfg.Metrics.SetPools(pools(nads, leases))
		err = c.maintainClaims(ctx, collector, leases, nads)
	}
	return errors.Join(swept, err)
}

// cachedNodes is a lease.Cluster that reads Nodes from the cache.
type cachedNodes struct {
	lease.Cluster

	cache client.Reader
}

// Node implements lease.Cluster, without Node.Ready.
func (c cachedNodes) Node(ctx context.Context, name string) (lease.Node, error) {
	var n corev1.Node
	err := c.cache.Get(ctx, client.ObjectKey{Name: name}, &n)
	if apierrors.IsNotFound(err) {
		return lease.Node{}, lease.ErrMissing
	}
	tainted := slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
	return lease.Node{OutOfService: tainted}, err
}
