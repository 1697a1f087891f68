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
func (st *store) begin(q queue) {
	st.mu.Lock()
	st.table.Changed()
	st.queue = q
	st.mu.Unlock()
	st.all()
}

// all queues everything.
func (st *store) all() {
	st.mu.Lock()
	defer st.mu.Unlock()
	for name := range st.labels {
		st.add(key{name: name})
	}
	for name := range st.have {
		st.add(key{name: name})
	}
	for name := range st.configs {
		st.add(key{config: true, name: name})
	}
}

// statusDelay batches many node changes into one status write.
const statusDelay = 250 * time.Millisecond

func (st *store) add(k key) {
	if _, waits := st.since[k]; !waits {
		st.since[k] = time.Now()
	}
	if k.config {
		st.queue.AddAfter(k, statusDelay)
	} else {
		st.queue.Add(k)
	}
}

// changed queues the keys that the table marked.
func (st *store) changed() {
	if st.queue == nil {
		return // begin will queue everything
	}
	nodes, configs := st.table.Changed()
	for _, name := range nodes {
		st.add(key{name: name})
	}
	for _, name := range configs {
		st.add(key{config: true, name: name})
	}
}

// took returns and resets the time since k was queued.
func (st *store) took(k key) time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	at, ok := st.since[k]
	if !ok {
		return 0
	}
	delete(st.since, k)
	return time.Since(at)
}

// node returns a node's decision, its cluster config and its current node config.
func (st *store) node(name string) (assign.Decision, *clusterConfig, *nodeConfig) {
	st.mu.Lock()
	defer st.mu.Unlock()
	d := st.table.Node(name)
	return d, st.configs[d.Config], st.have[name]
}

// config returns a cluster config, or nil, with its summary.
func (st *store) config(name string) (assign.Summary, *clusterConfig) {
	st.mu.Lock()
	defer st.mu.Unlock()
	s, _ := st.table.Config(name)
	return s, st.configs[name]
}

// Summaries returns the summaries of all cluster configs and the queue length.
func (st *store) Summaries() (all []assign.Summary, pending int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for name := range st.configs {
		if s, ok := st.table.Config(name); ok {
			all = append(all, s)
		}
	}
	if st.queue != nil {
		pending = st.queue.Len()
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

func (st *store) nodes() toolscache.ResourceEventHandler {
	return handler(st, func(o *metav1.PartialObjectMetadata) {
		old, ok := st.labels[o.Name]
		switch {
		case !ok:
			st.moved = time.Now()
		case maps.Equal(old, o.Labels):
			return // a heartbeat
		}
		st.labels[o.Name] = o.Labels
		st.table.SetNode(o.Name, o.Labels)
	}, func(name string) {
		st.moved = time.Now()
		delete(st.labels, name)
		st.table.DeleteNode(name)
	})
}

// stableFor returns the time since a node was last added or deleted.
func (st *store) stableFor() time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	return time.Since(st.moved)
}

func (st *store) nodeConfigs() toolscache.ResourceEventHandler {
	return handler(st, func(o *nodeConfig) {
		st.have[o.Name] = o
		st.table.SetOwner(o.Name, ownership.Owner(o))
	}, func(name string) {
		delete(st.have, name)
		st.table.SetOwner(name, "")
	})
}

func (st *store) clusterConfigs() toolscache.ResourceEventHandler {
	return handler(st, func(o *clusterConfig) {
		old := st.configs[o.Name]
		st.configs[o.Name] = o
		if old != nil && old.UID == o.UID && old.Generation == o.Generation {
			if st.queue != nil {
				st.add(key{config: true, name: o.Name}) // only the status changed
			}
			return
		}
		st.table.SetConfig(assign.Config{
			Name: o.Name, Created: o.CreationTimestamp.Time, Selector: o.Spec.NodeSelector, Invalid: o.Spec.Validate(),
		})
	}, func(name string) {
		delete(st.configs, name)
		st.table.DeleteConfig(name)
	})
}
