// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/weftnet/weft/api/v2alpha1"
)

// waits holds intervals and timeouts. Tests shorten them.
type waits struct {
	// Backoff between attempts. It is jittered because all nodes reconnect together.
	first, last time.Duration
	absent      time.Duration // polling interval while the CRD is missing
	answer      time.Duration // timeout for a list and for the start of a watch
	steady      time.Duration // a watch that lasts this long resets the backoff
}

func defaultWaits() waits {
	return waits{
		first: 250 * time.Millisecond, last: 10 * time.Second, absent: 10 * time.Second,
		answer: 15 * time.Second, steady: time.Minute,
	}
}

const (
	// warnEvery is how often a repeated error is logged as a warning.
	warnEvery = 5 * time.Minute
	// Range of the server-side watch timeout.
	minWatch, maxWatch = 5 * time.Minute, 10 * time.Minute
	// absentThreshold is the number of consecutive 404s after which the CRD counts as missing. A load
	// balancer in front of a starting API server can return a single one.
	absentThreshold = 2
)

// errEnded makes a watch that closes immediately back off like a failure.
var errEnded = errors.New("the API server closed the watch immediately") //nolint:gochecknoglobals // a sentinel

func (f *Follower) run(ctx context.Context) {
	for wait := f.waits.first; ctx.Err() == nil; wait = min(2*wait, f.waits.last) {
		started := time.Now()
		err := f.listAndWatch(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := wait + rand.N(wait)
		switch {
		case apierrors.IsResourceExpired(err) || apierrors.IsGone(err):
			// List again.
		case apierrors.IsNotFound(err):
			pause = f.waits.absent + rand.N(f.waits.absent/2)
			f.notServed(ctx)
		default:
			f.recordResult(ctx, err)
		}
		if time.Since(started) > f.waits.steady {
			wait = f.waits.first
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// listAndWatch runs until an error occurs.
func (f *Follower) listAndWatch(ctx context.Context) error {
	version, err := f.list(ctx)
	for err == nil && ctx.Err() == nil {
		started := time.Now()
		version, err = f.watch(ctx, version)
		if err == nil && time.Since(started) < f.waits.first {
			err = errEnded
		}
	}
	return err
}

// options selects the node's object by name, which also works before it exists.
func (f *Follower) options() metav1.ListOptions {
	return metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", f.cfg.Node).String()}
}

func (f *Follower) list(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, f.waits.answer)
	defer cancel()
	opts, got := f.options(), &v2alpha1.CiliumNetworkDriverNodeConfigList{}
	err := f.client.Get().Resource(v2alpha1.NodeConfigResource).SpecificallyVersionedParams(&opts, metav1.ParameterCodec, coreV1()).
		MaxRetries(0).Do(ctx).Into(got)
	if err != nil {
		return "", fmt.Errorf("list %s: %w", f.object(), err)
	}
	var found *v2alpha1.CiliumNetworkDriverNodeConfig
	for i := range got.Items {
		if got.Items[i].Name == f.cfg.Node {
			found = &got.Items[i]
		}
	}
	f.mu.Lock()
	f.absent, f.noConditions = 0, false // the CRD may have been replaced
	f.mu.Unlock()
	f.set(found)
	return got.ResourceVersion, nil
}

// watch applies changes after version and returns the last version seen.
func (f *Follower) watch(ctx context.Context, version string) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := minWatch + rand.N(maxWatch-minWatch)
	opts := f.options()
	opts.Watch, opts.AllowWatchBookmarks, opts.ResourceVersion = true, true, version
	opts.TimeoutSeconds = new(int64(timeout / time.Second))
	// Give up on a server that accepts the request but never responds.
	late := time.AfterFunc(f.waits.answer, cancel)
	w, err := f.client.Get().Resource(v2alpha1.NodeConfigResource).SpecificallyVersionedParams(&opts, metav1.ParameterCodec, coreV1()).
		MaxRetries(0).Watch(ctx)
	if !late.Stop() && err == nil {
		w.Stop()
		err = fmt.Errorf("the watch did not start within %s: %w", f.waits.answer, context.DeadlineExceeded)
	}
	if err != nil {
		return version, fmt.Errorf("watch %s: %w", f.object(), err)
	}
	defer w.Stop()
	f.recordResult(ctx, nil)                    // only now: a successful list does not prove the watch permission
	end := time.After(timeout + f.waits.answer) // in case the server misses its own timeout
	for {
		select {
		case <-ctx.Done():
			return version, nil
		case <-end:
			return version, nil
		case e, ok := <-w.ResultChan():
			if !ok {
				return version, nil
			}
			if version, err = f.handleEvent(e, version); err != nil {
				return version, err
			}
		}
	}
}

// handleEvent applies one watch event.
func (f *Follower) handleEvent(e watch.Event, version string) (string, error) {
	if e.Type == watch.Error {
		return version, fmt.Errorf("watch %s: %w", f.object(), apierrors.FromObject(e.Object))
	}
	c, ok := e.Object.(*v2alpha1.CiliumNetworkDriverNodeConfig)
	if !ok {
		return version, fmt.Errorf("watch %s: unexpected object type %T", f.object(), e.Object)
	}
	switch {
	case e.Type == watch.Bookmark || c.Name != f.cfg.Node:
	case e.Type == watch.Deleted:
		f.set(nil)
	default:
		f.set(c)
	}
	return c.ResourceVersion, nil
}

// notServed handles a 404 for the resource itself.
func (f *Follower) notServed(ctx context.Context) {
	f.mu.Lock()
	f.absent++
	times := f.absent
	f.lastErr = nil
	f.mu.Unlock()
	if times == 1 {
		f.cfg.Log.InfoContext(ctx, "waiting for the network driver's CRD to be installed", "resource", v2alpha1.NodeConfigResource+"."+v2alpha1.Group)
	}
	if times >= absentThreshold {
		f.set(nil)
	}
}

// recordResult stores the result of an attempt and logs changes.
func (f *Follower) recordResult(ctx context.Context, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.lastErr
	f.lastErr = err
	switch {
	case err == nil && before != nil:
		f.cfg.Log.InfoContext(ctx, "watch recovered", "what", f.object())
	case err != nil:
		level := slog.LevelWarn
		if before != nil && before.Error() == err.Error() && time.Since(f.warnedAt) < warnEvery {
			level = slog.LevelDebug
		} else {
			f.warnedAt = time.Now()
		}
		f.cfg.Log.Log(ctx, level, "cannot list or watch objects in the API server; retrying", "what", f.object(), "error", err)
	}
}
