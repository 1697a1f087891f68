// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Decision is the result for one node.
type Decision struct {
	Node   string
	Exists bool // false if only its node config exists
	State  State
	// Config is the cluster config that governs or freezes the node.
	Config string
	// Owner is the cluster config that created the current node config.
	Owner string
	// Selecting lists the cluster configs that select the node, in priority order.
	Selecting []Verdict
}

// Verdict is the result for one cluster config.
type Verdict struct {
	Config string
	State  State
	// Err is the validation error. A conflicting config can also be invalid.
	Err error
	// With is the first config that this one conflicts with.
	With string
}

// Summary is a Verdict with the details shown in the status.
type Summary struct {
	Verdict
	// Nodes are the governed nodes, sorted.
	Nodes []string
	// Message describes a conflict: the other config and the nodes that both select.
	Message string
}

// maxNamed bounds the nodes that a message names.
const maxNamed = 10

// Changed returns the sorted nodes and configs whose result may have changed since the last call.
func (t *Table) Changed() (nodes, configs []string) {
	nodes = slices.Sorted(maps.Keys(t.dirtyNodes))
	configs = slices.Sorted(maps.Keys(t.dirtyConfigs))
	for _, name := range nodes {
		if n := t.nodes[name]; n != nil {
			n.dirty = false
		}
	}
	clear(t.dirtyNodes)
	clear(t.dirtyConfigs)
	for _, c := range t.order {
		c.dirty = false
	}
	return nodes, configs
}

// Node returns the decision for a node, which need not exist.
func (t *Table) Node(name string) Decision {
	d := Decision{Node: name, State: Unselected}
	n := t.nodes[name]
	if n == nil {
		return d
	}
	d.Exists = n.exists
	d.Owner = n.owner
	selecting := t.selecting(n)
	if len(selecting) > 0 {
		d.Selecting = make([]Verdict, 0, len(selecting))
	}
	for _, c := range selecting {
		d.Selecting = append(d.Selecting, c.verdict())
		switch {
		case c.conflicting && n.owner == c.Name && d.State == Unselected, !c.conflicting && c.wrong != nil:
			d.State, d.Config = Frozen, c.Name
		case !c.conflicting:
			d.State, d.Config = Governed, c.Name
		}
	}
	return d
}

// selecting returns the configs that select n, in priority order.
func (t *Table) selecting(n *node) []*config {
	in := slices.Clone(n.in)
	slices.SortFunc(in, earlier)
	return in
}

func (c *config) verdict() Verdict {
	v := Verdict{Config: c.Name, State: Governed, Err: c.wrong}
	switch {
	case c.conflicting:
		v.State, v.With = Conflicting, c.with.Name
	case c.wrong != nil:
		v.State = Wrong
	}
	return v
}

// Config returns the summary of a config and whether it exists.
func (t *Table) Config(name string) (Summary, bool) {
	c := t.configs[name]
	if c == nil {
		return Summary{}, false
	}
	s := Summary{Verdict: c.verdict()}
	switch s.State {
	case Governed:
		for n := range t.nodeIndex.of(c.selected) {
			s.Nodes = append(s.Nodes, n.name)
		}
		slices.Sort(s.Nodes)
	case Conflicting:
		s.Message = t.conflict(c)
	case Unselected, Frozen, Wrong:
	}
	return s, true
}

// conflict builds the conflict message.
func (t *Table) conflict(c *config) string {
	var first []string // the first maxNamed names, sorted
	both := 0
	for n := range t.nodeIndex.of(c.selected) {
		if !c.with.selected.has(n.index) {
			continue
		}
		both++
		if len(first) == maxNamed && n.name > first[maxNamed-1] {
			continue
		}
		at, _ := slices.BinarySearch(first, n.name)
		first = slices.Insert(first, at, n.name)
		first = first[:min(len(first), maxNamed)]
	}
	text := strings.Join(first, ", ")
	if more := both - maxNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("%s has priority and selects the same nodes: %s", c.with.Name, text)
}
