// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import "time"

// slowdowns make a healthy component slow for one audit.
func slowdowns() []chaosOperation {
	return []chaosOperation{
		{1, func(c *chaos) { c.slowPlugin("the IPAM plugin", "host-local") }},
		{1, func(c *chaos) { c.slowPlugin("the primary plugin", "bridge") }},
		{1, (*chaos).slowAPIServer},
	}
}

// slowPlugin replaces a pod. If two of its networks use the plugin, its DEL ends in the background.
func (c *chaos) slowPlugin(role, name string) {
	const add, del = 5 * time.Second, 25 * time.Second
	c.note("slow down %s %s", role, name)
	for _, n := range c.cp.Nodes() {
		c.must(n.SlowPlugin(c.ctx(), name, add, del))
		defer func() { c.must(n.RestorePlugin(c.ctx(), name)) }()
	}
	c.deletePod()
	c.audit()
}

func (c *chaos) slowAPIServer() {
	delay := pick(c, 2*time.Second, 6*time.Second)
	c.note("delay the agents' writes by %v", delay)
	end, err := c.cp.SlowWrites(c.ctx(), delay)
	c.must(err)
	defer func() { c.must(end()) }()
	c.change()
	c.audit()
}
