// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/explain"
)

// blame sets the Fault of each node that reaches no other, if there is evidence against it.
func (c *check) blame(ctx context.Context) {
	working := c.working()
	isolated := slices.DeleteFunc(slices.Clone(working), func(m *member) bool {
		return len(m.paths) == 0 || slices.ContainsFunc(m.paths, func(p Path) bool { return p.Reachable })
	})
	if len(isolated) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	network := c.Namespace + "/" + c.Network
	agents, _ := cluster.Agents(ctx, c.api) // a namespace's users have only the events
	for _, m := range isolated {
		uplink, known := false, false
		if agent := agents[m.Name]; agent != nil {
			_, uplink, known = agent.Report.Uplink(network, c.hostLink, c.bridge)
		}
		switch f := explain.LinkFailure(ctx, c.api, m.seen, network, device); {
		case f != nil:
			m.Fault = f.Message + "; " + f.Remedy
		case m.NoCarrier:
			m.Fault = "its interface has no carrier; check that the node's link on this network is up and connected"
		case known && !uplink:
			m.Fault = "its bridge has no uplink; on the node, run: ip link set LINK master BRIDGE"
		case len(working)-len(isolated) >= 2:
			m.Fault = fmt.Sprintf("it reaches no other node, while others reach each other; "+
				"check its link, VLAN and switch port, and filters on MAC addresses or UDP port %d", Port)
		}
	}
}

// atFault reports whether one end of a path has a Fault.
func (c *check) atFault(p Path) bool {
	return slices.ContainsFunc(c.members, func(m *member) bool { return m.Fault != "" && (m.Name == p.From || m.Name == p.To) })
}

// typical returns the first working member with the most common MTU.
func (c *check) typical() *member {
	working, counts := c.working(), map[int]int{}
	for _, m := range working {
		counts[m.MTU]++
	}
	return slices.MaxFunc(working, func(a, b *member) int { return counts[a.MTU] - counts[b.MTU] })
}
