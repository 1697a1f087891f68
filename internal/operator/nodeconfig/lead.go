// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/wake"
)

// Retry backoff.
const (
	firstRetry = 50 * time.Millisecond
	lastRetry  = 2 * time.Minute
	// warnAfter is the number of retries before a warning and an event.
	warnAfter = 3
)

// leader runs the reconcile workers.
type leader struct {
	*Controller
	*store
	queue queue
	kind  nodeKind
}

// lead reconciles until ctx ends, then waits for running workers.
func (c *Controller) lead(ctx context.Context, s *store, kind nodeKind) error {
	q := workqueue.NewTypedRateLimitingQueueWithConfig(
		workqueue.NewTypedItemExponentialFailureRateLimiter[key](firstRetry, lastRetry),
		workqueue.TypedRateLimitingQueueConfig[key]{Name: "weft-operator"})
	c.cfg.Log.InfoContext(ctx, "became leader", "workers", c.cfg.Workers)
	w := &leader{Controller: c, store: s, queue: q, kind: kind}
	s.begin(q)
	var g errgroup.Group
	g.Go(func() error {
		for wake.Pause(ctx, c.cfg.Refresh) {
			s.all()
		}
		q.ShutDown()
		return nil
	})
	for range c.cfg.Workers {
		g.Go(func() error {
			for w.next(ctx) {
			}
			return nil
		})
	}
	_ = g.Wait() // the goroutines return no errors
	return context.Cause(ctx)
}

// next processes one key. It returns false after shutdown.
func (l *leader) next(ctx context.Context) bool {
	k, over := l.queue.Get()
	if over {
		return false
	}
	defer l.queue.Done(k)
	if ctx.Err() != nil {
		return true // leave queued keys to the next leader
	}
	var err error
	if k.config {
		err = l.config(ctx, k.name)
	} else {
		err = l.node(ctx, k.name)
	}
	l.cfg.Metrics.Reconciled(k.kind(), l.took(k), err)
	if err == nil {
		l.queue.Forget(k)
		return true
	}
	if ctx.Err() == nil {
		l.failed(ctx, k, err)
		l.queue.AddRateLimited(k)
	}
	return true
}

// failed logs an error, and warns if it persists.
func (l *leader) failed(ctx context.Context, k key, err error) {
	log := l.cfg.Log.With("kind", k.kind(), "name", k.name, "error", err)
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
		log.DebugContext(ctx, "write conflict; retrying")
		return
	}
	if l.queue.NumRequeues(k) != warnAfter {
		log.InfoContext(ctx, "reconcile failed; retrying")
		return
	}
	log.WarnContext(ctx, "reconcile keeps failing; retrying")
	if _, governor, _ := l.store.node(k.name); !k.config && governor != nil {
		l.event(governor, corev1.EventTypeWarning, "NodeConfigFailed", "Write", "node "+k.name+": "+err.Error())
	}
}

// maxNote is the limit of an event's text.
const maxNote = 1024

func (c *Controller) event(about runtime.Object, typ, reason, action, text string) {
	c.cfg.Events.Eventf(about, nil, typ, reason, action, "%s", errtext.Truncate(text, maxNote, ""))
}
