// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/assign"
	"github.com/weftnet/weft/internal/operator/ownership"
)

type (
	nodeConfig    = v2alpha1.CiliumNetworkDriverNodeConfig
	clusterConfig = v2alpha1.CiliumNetworkDriverClusterConfig
)

// key identifies a node or a cluster config to reconcile.
type key struct {
	config bool
	name   string
}

func (k key) kind() string {
	if k.config {
		return "config"
	}
	return "node"
}

type queue = workqueue.TypedRateLimitingInterface[key]

// store keeps the assignment table and the objects it was computed from consistent under one lock. The
// objects belong to the informers and must not be modified.
type store struct {
	log *slog.Logger

	mu      sync.Mutex
	table   *assign.Table
	labels  map[string]map[string]string // of nodes
	have    map[string]*nodeConfig
	configs map[string]*clusterConfig
	queue   queue             // nil until elected
	since   map[key]time.Time // enqueue times
	moved   time.Time         // when a node was last added or deleted
}

func newStore(log *slog.Logger) *store {
	return &store{
		log: log, table: assign.New(), labels: map[string]map[string]string{}, have: map[string]*nodeConfig{},
		configs: map[string]*clusterConfig{}, since: map[key]time.Time{},
		moved: time.Now(),
	}
}

// begin queues everything and enables queueing of later changes.
func (l *store) begin(q queue) {
	l.mu.Lock()
	l.table.Changed()
	l.queue = q
	l.mu.Unlock()
	l.all()
}

// all queues everything.
func (l *store) all() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range l.labels {
		l.add(key{name: name})
	}
	for name := range l.have {
		l.add(key{name: name})
	}
	for name := range l.configs {
		l.add(key{config: true, name: name})
	}
}

// statusDelay batches many node changes into one status write.
const statusDelay = 250 * time.Millisecond

func (l *store) add(k key) {
	if _, waits := l.since[k]; !waits {
		l.since[k] = time.Now()
	}
	if k.config {
		l.queue.AddAfter(k, statusDelay)
	} else {
		l.queue.Add(k)
	}
}

// changed queues the keys that the table marked.
func (l *store) changed() {
	if l.queue == nil {
		return // begin will queue everything
	}
	nodes, configs := l.table.Changed()
	for _, name := range nodes {
		l.add(key{name: name})
	}
	for _, name := range configs {
		l.add(key{config: true, name: name})
	}
}

// took returns and resets the time since k was queued.
func (l *store) took(k key) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.since[k]
	if !ok {
		return 0
	}
	delete(l.since, k)
	return time.Since(at)
}

// node returns a node's decision, its cluster config and its current node config.
func (l *store) node(name string) (assign.Decision, *clusterConfig, *nodeConfig) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.table.Node(name)
	return d, l.configs[d.Config], l.have[name]
}

// config returns a cluster config, or nil, with its summary.
func (l *store) config(name string) (assign.Summary, *clusterConfig) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, _ := l.table.Config(name)
	return s, l.configs[name]
}

// Summaries returns the summaries of all cluster configs and the queue length.
func (l *store) Summaries() (all []assign.Summary, pending int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range l.configs {
		if s, ok := l.table.Config(name); ok {
			all = append(all, s)
		}
	}
	if l.queue != nil {
		pending = l.queue.Len()
	}
	return all, pending
}

// handler applies informer events under the store's lock.
func handler[T client.Object](l *store, set func(T), remove func(name string)) toolscache.ResourceEventHandler {
	upsert := func(in any) {
		if o, ok := in.(T); ok {
			l.mu.Lock()
			defer l.mu.Unlock()
			set(o)
			l.changed()
		}
	}
	return toolscache.ResourceEventHandlerFuncs{
		AddFunc:    upsert,
		UpdateFunc: func(_, in any) { upsert(in) },
		DeleteFunc: func(in any) {
			if last, ok := in.(toolscache.DeletedFinalStateUnknown); ok {
				in = last.Obj
			}
			if o, ok := in.(T); ok {
				l.mu.Lock()
				defer l.mu.Unlock()
				remove(o.GetName())
				l.changed()
			}
		},
	}
}

func (l *store) nodes() toolscache.ResourceEventHandler {
	return handler(l, func(o *metav1.PartialObjectMetadata) {
		old, ok := l.labels[o.Name]
		switch {
		case !ok:
			l.moved = time.Now()
		case maps.Equal(old, o.Labels):
			return // a heartbeat
		}
		l.labels[o.Name] = o.Labels
		l.table.SetNode(o.Name, o.Labels)
	}, func(name string) {
		l.moved = time.Now()
		delete(l.labels, name)
		l.table.DeleteNode(name)
	})
}

// stableFor returns the time since a node was last added or deleted.
func (l *store) stableFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.moved)
}

func (l *store) nodeConfigs() toolscache.ResourceEventHandler {
	return handler(l, func(o *nodeConfig) {
		l.have[o.Name] = o
		l.table.SetOwner(o.Name, ownership.Owner(o))
	}, func(name string) {
		delete(l.have, name)
		l.table.SetOwner(name, "")
	})
}

func (l *store) clusterConfigs() toolscache.ResourceEventHandler {
	return handler(l, func(o *clusterConfig) {
		old := l.configs[o.Name]
		l.configs[o.Name] = o
		if old != nil && old.UID == o.UID && old.Generation == o.Generation {
			if l.queue != nil {
				l.add(key{config: true, name: o.Name}) // only the status changed
			}
			return
		}
		l.table.SetConfig(assign.Config{
			Name: o.Name, Created: o.CreationTimestamp.Time, Selector: o.Spec.NodeSelector, Invalid: o.Spec.Validate(),
		})
	}, func(name string) {
		delete(l.configs, name)
		l.table.DeleteConfig(name)
	})
}
