// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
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
// objects belong to the cache and must not be modified.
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
		log:     log,
		table:   assign.New(),
		labels:  map[string]map[string]string{},
		have:    map[string]*nodeConfig{},
		configs: map[string]*clusterConfig{},
		since:   map[key]time.Time{},
		moved:   time.Now(),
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

func (st *store) nodeChanged(old, now *cache.Node) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if old == nil || now == nil {
		st.moved = time.Now()
	}
	switch {
	case now == nil:
		delete(st.labels, old.Name)
		st.table.DeleteNode(old.Name)
	case old == nil || !maps.Equal(old.Labels, now.Labels): // not a heartbeat
		st.labels[now.Name] = now.Labels
		st.table.SetNode(now.Name, now.Labels)
	}
	st.changed()
}

// stableFor returns the time since a node was last added or deleted.
func (st *store) stableFor() time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	return time.Since(st.moved)
}

func (st *store) nodeConfigChanged(old, now *nodeConfig) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if now == nil {
		delete(st.have, old.Name)
		st.table.SetOwner(old.Name, "")
	} else {
		st.have[now.Name] = now
		st.table.SetOwner(now.Name, assign.Owner(now))
	}
	st.changed()
}

func (st *store) clusterConfigChanged(old, now *clusterConfig) {
	st.mu.Lock()
	defer st.mu.Unlock()
	defer st.changed()
	if now == nil {
		delete(st.configs, old.Name)
		st.table.DeleteConfig(old.Name)
		return
	}
	st.configs[now.Name] = now
	if old == nil || old.UID != now.UID || old.Generation != now.Generation {
		st.table.SetConfig(assign.Config{
			Name:     now.Name,
			Created:  now.CreationTimestamp.Time,
			Selector: now.Spec.NodeSelector,
			Invalid:  now.Spec.Validate(),
		})
	} else if st.queue != nil {
		st.add(key{config: true, name: now.Name}) // only the status changed
	}
}
