// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package addresses runs the operator's part of IPAM: a lease.Collector, the upkeep of IPAMClaims, and
// the pool metrics.
//
// The leader checks the cached leases and Nodes periodically. A check costs one list of NADs and one of
// IPAMClaims, and a second list of IPAMClaims if a lease has no holder. No allocation waits for it.
package addresses

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/metrics"
	"github.com/weftnet/weft/internal/wake"
)

const sweepTimeout = 2 * time.Minute

// Config configures a Controller.
type Config struct {
	Store    *lease.API
	Cache    *cache.Cache
	Interval time.Duration
	// NodeGrace is how long a Node must be absent to count as dead.
	NodeGrace time.Duration
	Metrics   *metrics.Metrics
	Log       *slog.Logger
}

// Controller is a manager.Runnable for the leader.
type Controller struct {
	*cache.Subscription

	cfg    Config
	store  *lease.API
	nodes  cache.Store[cache.Node]
	leases cache.Store[lease.Lease]
}

// New returns a Controller.
func New(cfg Config) *Controller {
	s := cfg.Cache.Subscribe("nodes and address leases; check the AddressLease CRD and the ClusterRole weft-operator-ipam")
	return &Controller{Subscription: s, cfg: cfg, store: cfg.Store, nodes: cfg.Cache.Nodes.Watch(s, nil), leases: cfg.Cache.Leases.Watch(s, nil)}
}

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	collector := lease.NewCollector(c.store, c.cfg.NodeGrace, func(l *lease.Lease, cause lease.Cause) {
		c.cfg.Metrics.Reclaimed(string(cause))
		c.cfg.Log.InfoContext(ctx, "reclaimed an address", "address", l.Spec.Address, "network", l.Spec.Network, "reason", cause)
	})
	for ok := c.Wait(ctx); ok; ok = wake.Pause(ctx, c.cfg.Interval) {
		if err := c.sweep(ctx, collector); err != nil && ctx.Err() == nil {
			c.cfg.Log.WarnContext(ctx, "cannot check all address leases; retrying", "error", err)
		}
	}
	return nil
}

func (c *Controller) sweep(ctx context.Context, collector *lease.Collector) error {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	leases := c.leases.All()
	swept := collector.Sweep(ctx, leases, cachedNodes{lease.Snapshot(c.store.Client().List), c.nodes})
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

	nodes cache.Store[cache.Node]
}

// Node implements lease.Cluster, without Node.Ready.
func (c cachedNodes) Node(_ context.Context, name string) (lease.Node, error) {
	if n := c.nodes.Get(name); n != nil {
		return lease.Node{OutOfService: n.OutOfService}, nil
	}
	return lease.Node{}, lease.ErrMissing
}
