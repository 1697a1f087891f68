// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package events creates the agent's Kubernetes events.
//
// Repeats are dropped rather than counted, so the agent needs only create on events.
// client-go's recorder would also need patch.
package events

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/flowcontrol"

	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	maxSeen = 4096

	// Normal events fill only part of the queue, so that a burst of them cannot displace warnings.
	maxQueued       = 1024
	maxQueuedNormal = 768

	eventsPerSecond = 20
	eventBurst      = 50
	requestTimeout  = 5 * time.Second
	flushTimeout    = 2 * time.Second

	maxMessage = 1 << 10
)

// New builds an event. Identical events within one rest.EventWindow get the same name.
func New(node string, about corev1.ObjectReference, typ, reason, message string) *corev1.Event {
	now := metav1.Now()
	return &corev1.Event{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
		ObjectMeta: metav1.ObjectMeta{
			Namespace: cmp.Or(about.Namespace, metav1.NamespaceDefault),
			Name:      rest.EventName(about.Name, string(about.UID), reason, message, now.Time),
		},
		InvolvedObject: about, Type: typ, Reason: reason,
		Message:        errtext.Truncate(message, maxMessage, ""),
		Source:         corev1.EventSource{Component: "weft", Host: node},
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}
}

// Create sends an event once. An event that already exists is not an error.
func Create(ctx context.Context, api *rest.Client, e *corev1.Event) error {
	err := api.Do(ctx, rest.Request{Method: http.MethodPost, Resource: rest.Events(), Namespace: e.Namespace, Name: e.Name, Body: e}, nil)
	if rest.Code(err) == http.StatusConflict {
		return nil
	}
	return err
}

// Recorder queues events and sends them in order, at a limited rate.
type Recorder struct {
	node   string
	create func(context.Context, *corev1.Event) error
	log    *slog.Logger
	queue  chan *corev1.Event

	mu   sync.Mutex
	seen map[string]bool // names of queued and sent events
}

// NewRecorder returns a Recorder that sends events with create once Run is called.
func NewRecorder(node string, create func(context.Context, *corev1.Event) error, log *slog.Logger) *Recorder {
	return &Recorder{node: node, create: create, log: log, queue: make(chan *corev1.Event, maxQueued), seen: map[string]bool{}}
}

// Event queues an event of type Normal or Warning. It never blocks: a full queue drops the event.
func (r *Recorder) Event(about corev1.ObjectReference, typ, reason, message string) {
	event := New(r.node, about, typ, reason, message)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen[event.Name] {
		return
	}
	if n := len(r.queue); n == maxQueued || n >= maxQueuedNormal && typ == corev1.EventTypeNormal {
		r.log.Debug("dropped event: queue is full", "object", about.Namespace+"/"+about.Name, "reason", reason)
		return
	}
	if len(r.seen) >= maxSeen {
		clear(r.seen)
	}
	r.seen[event.Name] = true
	r.queue <- event
}

// Run sends events until ctx ends, then drains the queue for at most flushTimeout.
func (r *Recorder) Run(ctx context.Context) {
	limit := flowcontrol.NewTokenBucketRateLimiter(eventsPerSecond, eventBurst)
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, cancel) })
	defer stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case event := <-r.queue:
			_ = limit.Wait(ctx) // fails only at shutdown, when the limit no longer applies
			r.send(sendCtx, event)
		}
	}
	for len(r.queue) > 0 && sendCtx.Err() == nil {
		r.send(sendCtx, <-r.queue)
	}
}

// send makes one attempt. After a failure, the next occurrence of the event is queued again.
func (r *Recorder) send(ctx context.Context, event *corev1.Event) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := r.create(ctx, event)
	if err == nil {
		return
	}
	r.log.DebugContext(ctx, "cannot create event", "object", event.Namespace+"/"+event.InvolvedObject.Name, "reason", event.Reason, "error", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.seen, event.Name)
}
