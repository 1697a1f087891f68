// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	clientrest "k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
)

const (
	// Backoff between watch attempts. It is jittered because all nodes reconnect together.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 10 * time.Second
	// A watch that lasts for resetBackoffAfter resets the backoff.
	resetBackoffAfter = time.Minute
	// listTimeout bounds a list. startTimeout bounds the wait for a watch's headers, or for the first
	// event of a streamed list. Without it, a load balancer in front of a dead API server could keep
	// the agent unready for minutes.
	listTimeout  = time.Minute
	startTimeout = 15 * time.Second
	// warnEvery is how often a repeated error is logged as a warning.
	warnEvery = 5 * time.Minute
)

// watcher keeps one table in sync.
type watcher struct {
	what      string // for messages
	resource  string
	client    *clientrest.RESTClient
	fields    fields.Selector
	log       *slog.Logger
	failed    func(verb string, err error) error
	complete  <-chan struct{} // closed after the first full list
	start     func(klog.Logger) *cache.Reflector
	timeout   time.Duration // shorter in tests
	recovered []func()

	mu       sync.Mutex
	lastErr  error  // result of the last request
	verb     string // verb of the last failed request
	warnedAt time.Time
}

func (c *Cluster) watchPods(node string) *watcher {
	f := &watcher{
		what: "pods of this node", resource: "pods", client: c.core, log: c.log, complete: c.pods.complete, timeout: startTimeout,
		fields: fields.OneTermEqualSelector("spec.nodeName", node),
	}
	f.failed = func(verb string, err error) error { return c.failed(verb, f.what, err) }
	f.start = func(log klog.Logger) *cache.Reflector {
		return f.reflector(log, &corev1.Pod{}, c.pods, func() runtime.Object { return &corev1.PodList{} })
	}
	return f
}

func (c *Cluster) watchNADs() *watcher {
	f := &watcher{
		what: "NetworkAttachmentDefinitions", resource: nadResource, client: c.nad, log: c.log,
		complete: c.nads.complete, timeout: startTimeout, fields: fields.Everything(),
	}
	f.failed = func(verb string, err error) error {
		if !served(err) {
			return fmt.Errorf("the API server does not serve %s; install the NetworkAttachmentDefinition CRD: %w", nadV1, c.failed(verb, f.what, err))
		}
		return c.failed(verb, f.what, err)
	}
	f.start = func(log klog.Logger) *cache.Reflector {
		return f.reflector(log, &nadObject{}, c.nads, func() runtime.Object { return &nadList{} })
	}
	return f
}

// syncError returns why the table is not in sync, or nil.
func (f *watcher) syncError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lastErr != nil {
		return f.lastErr
	}
	select {
	case <-f.complete:
		return nil
	default:
		return fmt.Errorf("%s: the initial list has not finished", f.what)
	}
}

// run lists and watches until ctx ends.
func (f *watcher) run(ctx context.Context) {
	r := f.start(klog.FromContext(ctx))
	for wait := minBackoff; ctx.Err() == nil; wait = min(2*wait, maxBackoff) {
		started := time.Now()
		// list and watch record their own errors. A watch that ends without one, for example with 410
		// Gone, also needs a new list.
		_ = r.ListAndWatchWithContext(ctx)
		if time.Since(started) > resetBackoffAfter {
			wait = minBackoff
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait + rand.N(wait)):
		}
	}
}

func (f *watcher) reflector(log klog.Logger, of runtime.Object, into cache.ReflectorStore, list func() runtime.Object) *cache.Reflector {
	lw := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			return f.list(ctx, o, list())
		},
		WatchFuncWithContext: f.watch,
	}
	return cache.NewReflectorWithOptions(lw, of, into, cache.ReflectorOptions{
		Logger: &log, Name: f.resource, TypeDescription: f.what,
		Backoff: &wait.Backoff{Duration: minBackoff, Cap: maxBackoff, Steps: 10, Factor: 2, Jitter: 1},
	})
}

func (f *watcher) list(ctx context.Context, o metav1.ListOptions, into runtime.Object) (runtime.Object, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	o.FieldSelector = f.fields.String()
	err := f.client.Get().Resource(f.resource).SpecificallyVersionedParams(&o, metav1.ParameterCodec, coreV1).
		MaxRetries(0).Do(ctx).Into(into)
	f.recordResult(ctx, "list", err)
	return into, err
}

func (f *watcher) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	o.FieldSelector, o.Watch = f.fields.String(), true
	req := f.client.Get().Resource(f.resource).SpecificallyVersionedParams(&o, metav1.ParameterCodec, coreV1).MaxRetries(0)
	if o.TimeoutSeconds != nil { // enforce the server-side timeout locally too
		req.Timeout(time.Duration(*o.TimeoutSeconds) * time.Second)
	}
	streamed := o.SendInitialEvents != nil
	w, err := startWatch(ctx, f.timeout, streamed, req.Watch)
	if err == nil || !streamed {
		f.recordResult(ctx, "watch", err)
		return w, err
	}
	// A server without streamed lists returns 400 or 422, and the Reflector falls back to a list.
	// Retriable errors are hidden from the Reflector because its own retry loop ignores ctx.
	return nil, opaqueError{err, errors.Is(ctx.Err(), context.Canceled) || !retriable(err)}
}

// startWatch starts a watch and fails if the response does not begin within timeout. For a streamed
// list it also waits for the first event, which is a bookmark if the list is empty.
func startWatch(ctx context.Context, timeout time.Duration, streamed bool, watching func(context.Context) (watch.Interface, error)) (watch.Interface, error) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(timeout, cancel)
	w, err := watching(ctx)
	var first *watch.Event
	if err == nil && streamed {
		if e, ok := <-w.ResultChan(); ok { // closed when ctx ends
			first = &e
		}
	}
	late := !timer.Stop()
	switch {
	case err == nil && !late && first == nil:
		return cancelingWatch{w, cancel}, nil
	case err == nil && !late:
		return resume(cancelingWatch{w, cancel}, *first), nil
	case err == nil:
		w.Stop()
	}
	cancel()
	if late {
		err = fmt.Errorf("the watch did not start within %s: %w", timeout, context.DeadlineExceeded)
	}
	return nil, err
}

// cancelingWatch cancels its request when it is stopped.
type cancelingWatch struct {
	watch.Interface
	cancel context.CancelFunc
}

// Stop ends the watch.
func (b cancelingWatch) Stop() {
	b.Interface.Stop()
	b.cancel()
}

// peekedWatch replays an event that was already read.
type peekedWatch struct {
	cancelingWatch
	events  chan watch.Event
	stopped chan struct{}
	stop    func()
}

func resume(w cancelingWatch, first watch.Event) watch.Interface {
	r := &peekedWatch{cancelingWatch: w, events: make(chan watch.Event), stopped: make(chan struct{})}
	r.stop = sync.OnceFunc(func() { close(r.stopped) })
	go func() {
		defer close(r.events)
		for e, ok := first, true; ok; e, ok = <-w.ResultChan() {
			select {
			case r.events <- e:
			case <-r.stopped:
				return
			}
		}
	}()
	return r
}

// ResultChan delivers all events, including the first.
func (r *peekedWatch) ResultChan() <-chan watch.Event { return r.events }

// Stop ends the watch.
func (r *peekedWatch) Stop() {
	r.stop()
	r.cancelingWatch.Stop()
}

// opaqueError can hide its cause, so that the Reflector does not retry by itself.
type opaqueError struct {
	err  error
	open bool
}

func (e opaqueError) Error() string { return e.err.Error() }

// Unwrap returns the cause unless it is hidden.
func (e opaqueError) Unwrap() error {
	if e.open {
		return e.err
	}
	return nil
}

// retriable reports whether the Reflector would retry err internally.
func retriable(err error) bool {
	return utilnet.IsConnectionRefused(err) || apierrors.IsTooManyRequests(err)
}

// recordResult stores the result of a request and logs changes.
func (f *watcher) recordResult(ctx context.Context, verb string, err error) {
	if ctx.Err() != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return // shutting down
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.lastErr
	if err == nil && before != nil && verb == "list" && f.verb == "watch" {
		return // a successful list does not clear a watch error, such as a missing permission
	}
	if err == nil {
		f.lastErr = nil
		if before != nil {
			f.log.InfoContext(ctx, "watch recovered", "what", f.what)
			for _, notify := range f.recovered {
				notify()
			}
		}
		return
	}
	f.lastErr, f.verb = f.failed(verb, err), verb
	level := slog.LevelWarn
	if before != nil && before.Error() == f.lastErr.Error() && time.Since(f.warnedAt) < warnEvery {
		level = slog.LevelDebug
	} else {
		f.warnedAt = time.Now()
	}
	f.log.Log(ctx, level, "cannot list or watch objects in the API server; retrying", "what", f.what, "error", f.lastErr)
}
