// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// A member of ranges, or a route, is limited to some nodes by writing {"nodes": LABELS, "use": OBJECT}. Earlier
// releases ignore unknown keys, but they reject this form, because it has neither subnet nor dst.

// errNoNode is the error of Request before the caller has said which node it is for.
var errNoNode = errors.New("its ranges or routes depend on node labels, which are not known here")

// Selector holds the labels that a node must have. The empty Selector matches every node.
type Selector map[string]string

// Matches reports whether a node with these labels is selected.
func (s Selector) Matches(labels map[string]string) bool {
	for key, want := range s {
		if value, ok := labels[key]; !ok || value != want {
			return false
		}
	}
	return true
}

// String returns the labels as kubectl's --selector takes them.
func (s Selector) String() string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		pairs = append(pairs, key+"="+s[key])
	}
	return strings.Join(pairs, ",")
}

// member is one range of a set.
type member struct {
	Part

	nodes Selector
	field string
}

func (m member) selective() bool { return len(m.nodes) > 0 }

// route is an entry of ipam.routes, as the plugin gets it.
type route struct {
	text    json.RawMessage
	gateway netip.Addr
	nodes   Selector
	field   string
}

// selected takes an entry of ranges or routes. It returns its labels, if any, and the object that they apply to,
// with its path. After an error, object is nil.
func (p *parser) selected(at string, entry json.RawMessage) (nodes Selector, path string, object json.RawMessage) {
	names := memberNames(entry)
	if p.Type == TypeWhereabouts || !slices.ContainsFunc(names, func(name string) bool { return listed("nodes use", name) }) {
		return nil, at, entry
	}
	var keys struct {
		Nodes Selector        `json:"nodes"`
		Use   json.RawMessage `json:"use"`
	}
	switch problem := decode(at, entry, &keys); {
	case problem != nil:
		p.errorf(problem.Field, "%s", problem.Text)
	case len(keys.Nodes) == 0 || len(names) != 2 || len(memberNames(keys.Use)) == 0:
		p.errorf(at, `must have the form {"nodes": {"LABEL": "VALUE"}, "use": {...}}, with all other keys inside use`)
	case slices.ContainsFunc(memberNames(keys.Use), func(name string) bool { return listed("nodes use", name) }):
		p.errorf(at+".use", "cannot have nodes of its own; list all labels in %s.nodes", at)
	default:
		return keys.Nodes, at + ".use", keys.Use
	}
	return nil, at, nil
}

// checkNextHops warns about a route for all nodes whose next hop only some of them can reach.
func (p *parser) checkNextHops() {
	for _, r := range p.routeList {
		onLink := func(m member) bool { return m.Subnet.Contains(r.gateway) }
		for j, set := range p.members {
			if len(r.nodes) > 0 || len(p.Warnings) == maxProblems || !p.Ranges[j].Subnet.Contains(r.gateway) || !slices.ContainsFunc(set, onLink) {
				continue
			}
			if i := slices.IndexFunc(set, func(m member) bool { return m.selective() && !onLink(m) }); i >= 0 {
				p.warnf(r.field+".gw", "%s is outside %s, so pods on nodes with %s cannot start; remove gw to use each range's gateway, or give the route nodes",
					r.gateway, set[i].Subnet, quote(set[i].nodes.String()))
			}
		}
	}
}

// Selectors returns the values of nodes in the ranges and then the routes. There are none in the result of
// ForNode and ForAnyNode.
func (c *Config) Selectors() (all []Selector) {
	if c.located {
		return nil
	}
	for _, m := range slices.Concat(c.members...) {
		all = append(all, m.nodes)
	}
	for _, r := range c.routeList {
		all = append(all, r.nodes)
	}
	return slices.DeleteFunc(all, func(s Selector) bool { return len(s) == 0 })
}

// ForAnyNode returns a Config whose requests have the ranges and routes of all nodes. They must not be allocated.
func (c *Config) ForAnyNode() *Config {
	all := *c
	all.located = true
	return &all
}

// ForNode returns the configuration for a node with the given labels. The error is a *Problem.
func (c *Config) ForNode(labels map[string]string) (*Config, error) {
	own := c.ForAnyNode()
	own.Ranges = slices.Clone(c.Ranges)
	own.Fields = slices.Clone(c.Fields)
	own.nextHops = slices.Clone(c.nextHops)
	for i, set := range c.members {
		here := slices.DeleteFunc(slices.Clone(set), func(m member) bool { return !m.nodes.Matches(labels) })
		if len(here) == 0 {
			return nil, noMatch(set, labels)
		}
		r, bounds := joinMembers(here)
		r.Usable = bounds.Intersect(c.Ranges[i].Usable)
		own.Ranges[i] = r
		own.Fields[i] = here[0].field
		own.nextHops[i] = c.nextHops[i].Intersect(bounds)
		for _, m := range set {
			if !m.nodes.Matches(labels) {
				own.elsewhere = append(own.elsewhere, m)
			}
		}
	}
	own.Routes = routesText(slices.DeleteFunc(slices.Clone(c.routeList), func(r route) bool { return !r.nodes.Matches(labels) }))
	return own, nil
}

// noMatch names the labels that a set asks for, with the node's values.
func noMatch(set []member, labels map[string]string) *Problem {
	const shown = 5
	var have, want []string
	for _, m := range set {
		want = append(want, quote(m.nodes.String()))
		for key := range m.nodes {
			if value, ok := labels[key]; ok {
				have = append(have, quote(key+"="+value))
			} else {
				have = append(have, "no label "+quote(key))
			}
		}
	}
	slices.Sort(have)
	have = slices.Compact(have)
	if len(want) > shown {
		want = append(want[:shown], fmt.Sprintf("%d more", len(want)-shown))
	}
	field, _, _ := strings.Cut(set[0].field, "][")
	return &Problem{field + "]", fmt.Sprintf("has no range for this node, which has %s; the ranges are for %s; "+
		"label the node, add a range, or give the pod a nodeSelector",
		strings.Join(have[:min(len(have), shown)], ", "), strings.Join(want, ", "))}
}

// checkNode returns an error if a requested address belongs to other nodes: it is in one of their ranges, or
// in a subnet that only they have.
func (c *Config) checkNode(a netip.Addr) error {
	for _, m := range c.elsewhere {
		local := func(r Range) bool { return r.Contains(a) || (!m.Contains(a) && r.InSubnet(a)) }
		if m.Subnet.Contains(a) && !slices.ContainsFunc(c.Ranges, local) {
			return fmt.Errorf("%s belongs to the nodes with %s; give the pod that nodeSelector, or request another address", a, quote(m.nodes.String()))
		}
	}
	return nil
}

// Pool is a part of a range that can be full on its own.
type Pool struct {
	Subnet netip.Prefix
	Usable Set
	Nodes  Selector
}

// Pools returns one Pool per range, or per member if the range's members depend on the node.
func (c *Config) Pools() (all []Pool) {
	for i, r := range c.Ranges {
		if !slices.ContainsFunc(c.members[i], member.selective) {
			all = append(all, Pool{Subnet: r.Subnet, Usable: r.Usable})
			continue
		}
		for _, m := range c.members[i] {
			all = append(all, Pool{Subnet: m.Subnet, Usable: Set{m.Interval}.Intersect(r.Usable), Nodes: m.nodes})
		}
	}
	return all
}
