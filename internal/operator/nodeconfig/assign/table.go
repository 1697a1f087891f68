// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Config holds the relevant fields of a cluster config.
type Config struct {
	Name     string
	Created  time.Time
	Selector *metav1.LabelSelector // nil and empty select every node
	// Invalid is the spec's validation error, or nil.
	Invalid error
}

// State is the state of a node or config. The zero value is invalid.
type State string

// The states.
const (
	// Unselected is a node that no config governs or freezes.
	Unselected State = "unselected"
	// Governed is a node that receives a config's spec, or a config that is in effect.
	Governed State = "governed"
	// Frozen is a node whose cluster config is conflicting or invalid.
	Frozen State = "frozen"
	// Conflicting is a config that selects a node governed by an earlier one.
	Conflicting State = "conflicting"
	// Wrong is a config with an invalid selector or spec. Its name is a metric label.
	Wrong State = "wrong"
)

// Table holds the current nodes and configs.
type Table struct {
	nodes     map[string]*node
	nodeIndex nodeIndex
	configs   map[string]*config
	order     []*config // by priority
	ids       int       // number of config IDs allocated
	free      []int     // reusable IDs

	dirtyNodes, dirtyConfigs map[string]struct{}
}

type node struct {
	name   string
	index  int
	exists bool // false if only its node config exists
	labels labels.Set
	owner  string    // the cluster config that created its node config
	in     []*config // configs that select it
	dirty  bool
}

type config struct {
	Config
	selector    labels.Selector // nil if invalid
	wrong       error
	selected    set
	id          int
	overlap     []int // number of nodes shared with each other config, by ID
	dirty       bool
	conflicting bool
	with        *config // the first config it conflicts with
}

// New returns an empty table.
func New() *Table {
	return &Table{
		nodes:        map[string]*node{},
		configs:      map[string]*config{},
		dirtyNodes:   map[string]struct{}{},
		dirtyConfigs: map[string]struct{}{},
	}
}

func (t *Table) node(name string) *node {
	n := t.nodes[name]
	if n == nil {
		n = &node{name: name}
		t.nodeIndex.add(n)
		t.nodes[name] = n
	}
	return n
}

// SetNode adds or updates a node. The table keeps the label map without modifying it.
func (t *Table) SetNode(name string, set map[string]string) {
	n := t.node(name)
	n.exists = true
	n.labels = set
	t.touchNode(n)
	t.reselect(n)
}

// DeleteNode removes a node.
func (t *Table) DeleteNode(name string) {
	if n := t.nodes[name]; n != nil {
		n.exists = false
		n.labels = nil
		t.touchNode(n)
		t.reselect(n)
		t.drop(n)
	}
}

// SetOwner records which cluster config created a node config. The owner is "" for a missing or
// manually created node config.
func (t *Table) SetOwner(name, owner string) {
	n := t.node(name)
	t.touchNode(n)
	if n.owner != owner {
		n.owner = owner
		t.reselect(n)
	}
	t.drop(n)
}

// drop removes an entry that has neither a node nor an owned node config.
func (t *Table) drop(n *node) {
	if !n.exists && n.owner == "" {
		delete(t.nodes, n.name)
		t.nodeIndex.remove(n)
	}
}

// SetConfig adds or updates a config.
func (t *Table) SetConfig(in Config) {
	c := t.configs[in.Name]
	if c == nil {
		c = t.newConfig()
		t.configs[in.Name] = c
	} else {
		t.order = slices.DeleteFunc(t.order, func(o *config) bool { return o == c })
	}
	c.Config = in
	c.selector, c.wrong = parse(in)
	at, _ := slices.BinarySearchFunc(t.order, c, earlier)
	t.order = slices.Insert(t.order, at, c)
	t.mark(c)
	for _, n := range t.nodes {
		t.selects(c, n, c.wants(n))
	}
	t.touch(c) // its spec may have changed
	t.updateConflicts()
}

// newConfig allocates an ID and grows the overlap counters.
func (t *Table) newConfig() *config {
	c := &config{}
	if last := len(t.free) - 1; last >= 0 {
		c.id, t.free = t.free[last], t.free[:last]
	} else {
		c.id = t.ids
		t.ids++
	}
	c.overlap = make([]int, t.ids)
	for _, o := range t.order {
		o.overlap = append(o.overlap, make([]int, t.ids-len(o.overlap))...)
	}
	return c
}

func parse(in Config) (labels.Selector, error) {
	if in.Selector == nil {
		return labels.Everything(), in.Invalid
	}
	selector, err := metav1.LabelSelectorAsSelector(in.Selector)
	if err != nil {
		return nil, fmt.Errorf("spec.nodeSelector: %w", err)
	}
	return selector, in.Invalid
}

func earlier(a, b *config) int {
	return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.Name, b.Name))
}

// DeleteConfig removes a config.
func (t *Table) DeleteConfig(name string) {
	c := t.configs[name]
	if c == nil {
		return
	}
	t.touch(c)
	for n := range t.nodeIndex.of(c.selected) {
		t.selects(c, n, false)
	}
	delete(t.configs, name)
	t.order = slices.DeleteFunc(t.order, func(o *config) bool { return o == c })
	t.free = append(t.free, c.id)
	t.dirtyConfigs[name] = struct{}{}
	for _, n := range t.nodes {
		if n.owner == name {
			t.touchNode(n)
		}
	}
	t.updateConflicts()
}

func (c *config) wants(n *node) bool {
	switch {
	case !n.exists:
		return false
	case c.selector == nil:
		return n.owner == c.Name
	}
	return c.selector.Matches(n.labels)
}

// reselect matches n against every config.
func (t *Table) reselect(n *node) {
	changed := false
	for _, c := range t.order {
		toggled := t.selects(c, n, c.wants(n))
		changed = changed || toggled
	}
	if changed {
		t.updateConflicts()
	}
}

// selects records whether c selects n and updates the overlap counters.
func (t *Table) selects(c *config, n *node, yes bool) (changed bool) {
	if c.selected.has(n.index) == yes {
		return false
	}
	c.selected.put(n.index, yes)
	step := -1
	if yes {
		step = 1
	} else {
		n.in = slices.DeleteFunc(n.in, func(o *config) bool { return o == c })
	}
	for _, o := range n.in {
		c.overlap[o.id] += step
		o.overlap[c.id] += step
		t.mark(o)
	}
	if yes {
		n.in = append(n.in, c)
	}
	t.touchNode(n)
	t.mark(c)
	return true
}

// touchNode marks n for Changed.
func (t *Table) touchNode(n *node) {
	if !n.dirty {
		n.dirty = true
		t.dirtyNodes[n.name] = struct{}{}
	}
}

// mark marks c for Changed.
func (t *Table) mark(c *config) {
	if !c.dirty {
		c.dirty = true
		t.dirtyConfigs[c.Name] = struct{}{}
	}
}

// touch marks the nodes of a configuration.
func (t *Table) touch(c *config) {
	for n := range t.nodeIndex.of(c.selected) {
		t.touchNode(n)
	}
}

// updateConflicts recomputes which configs conflict.
func (t *Table) updateConflicts() {
	for i, c := range t.order {
		var with *config
		for _, o := range t.order[:i] {
			if !o.conflicting && c.overlap[o.id] > 0 {
				with = o
				break
			}
		}
		if c.conflicting == (with != nil) && c.with == with {
			continue
		}
		c.conflicting = with != nil
		c.with = with
		t.mark(c)
		t.touch(c)
	}
}
