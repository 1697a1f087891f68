// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/metrics"
	"github.com/weftnet/weft/internal/wake"
)

// Config configures a Controller.
type Config struct {
	Conn *rest.Config
	// Elected is closed when this process becomes the leader. Losing the lease cancels Start's
	// context.
	Elected <-chan struct{}
	Events  events.EventRecorder
	Metrics *metrics.Metrics
	Log     *slog.Logger

	Workers      int           // default 8
	Refresh      time.Duration // full resync interval; default 5 minutes
	PollInterval time.Duration // interval between checks for CiliumNodes; default 30 seconds
}

// Controller is a manager.Runnable. It runs on every replica, so standbys have warm caches.
type Controller struct {
	cfg     Config
	scheme  *runtime.Scheme
	client  client.Client
	syncErr atomic.Pointer[error]
}

// New returns a Controller without contacting the server.
func New(cfg Config) (*Controller, error) {
	if cfg.Workers == 0 {
		cfg.Workers = 8
	}
	if cfg.Refresh == 0 {
		cfg.Refresh = 5 * time.Minute
	}
	if cfg.PollInterval == 0 {
		cfg.PollInterval = 30 * time.Second
	}
	c := &Controller{cfg: cfg, scheme: runtime.NewScheme()}
	if err := v2alpha1.AddToScheme(c.scheme); err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	var err error
	if c.client, err = client.New(cfg.Conn, client.Options{Scheme: c.scheme, Mapper: mapper()}); err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	c.setSyncError(errors.New("waiting for the first response from the API server"))
	return c, nil
}

// NeedLeaderElection returns false, because standbys watch the cluster too.
func (c *Controller) NeedLeaderElection() bool { return false }

// SyncError returns why the caches are not synced, or nil.
func (c *Controller) SyncError() error { return *c.syncErr.Load() }

func (c *Controller) setSyncError(err error) { c.syncErr.Store(&err) }

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	for ctx.Err() == nil {
		kind, ok := c.waitForKind(ctx)
		if !ok {
			break
		}
		c.cfg.Log.InfoContext(ctx, "watching nodes", "kind", kind.String())
		c.restarting(ctx, c.runForKind(ctx, kind))
	}
	return nil
}

// restarting logs the reason for a restart and backs off after an error.
func (c *Controller) restarting(ctx context.Context, why error) {
	if ctx.Err() != nil {
		return
	}
	c.setSyncError(why)
	c.cfg.Log.WarnContext(ctx, "restarting watches", "reason", why)
	if !errors.Is(why, errKindChanged) {
		wake.Pause(ctx, min(c.cfg.PollInterval, 5*time.Second))
	}
}

var errKindChanged = errors.New("the cluster switched between Node and CiliumNode objects")

// runForKind runs until the node kind changes or an error occurs.
func (c *Controller) runForKind(ctx context.Context, kind nodeKind) error {
	g, ctx := errgroup.WithContext(ctx)
	objects, err := cache.New(c.cfg.Conn, cache.Options{Scheme: c.scheme, Mapper: mapper(), DefaultTransform: trim})
	if err != nil {
		return fmt.Errorf("create cache: %w", err)
	}
	g.Go(func() error {
		if err := objects.Start(ctx); err != nil {
			return fmt.Errorf("start watches: %w", err)
		}
		return context.Cause(ctx)
	})
	g.Go(func() error { return c.watchKind(ctx, kind) })
	g.Go(func() error { return c.work(ctx, objects, kind) })
	return g.Wait()
}

// work waits for the cache sync and the election, then reconciles.
func (c *Controller) work(ctx context.Context, objects cache.Cache, kind nodeKind) error {
	l := newStore(c.cfg.Log)
	synced := []toolscache.InformerSynced{}
	for _, f := range []struct {
		what    client.Object
		handler toolscache.ResourceEventHandler
	}{
		{kind.object(), l.nodes()},
		{&v2alpha1.CiliumNetworkDriverNodeConfig{}, l.nodeConfigs()},
		{&v2alpha1.CiliumNetworkDriverClusterConfig{}, l.clusterConfigs()},
	} {
		informer, err := objects.GetInformer(ctx, f.what, cache.BlockUntilSynced(false))
		if err != nil {
			return fmt.Errorf("start watches: %w", err)
		}
		registration, err := informer.AddEventHandler(f.handler)
		if err != nil {
			return fmt.Errorf("start watches: %w", err)
		}
		synced = append(synced, registration.HasSynced)
	}
	c.setSyncError(errors.New("waiting for the initial list of nodes and configurations"))
	if !toolscache.WaitForCacheSync(ctx.Done(), synced...) {
		return context.Cause(ctx)
	}
	c.setSyncError(nil)
	c.cfg.Metrics.SetSource(l)
	defer c.cfg.Metrics.SetSource(nil)
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.cfg.Elected:
	}
	return c.lead(ctx, l, kind)
}
