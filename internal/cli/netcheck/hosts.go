// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/output"
)

// findConflicts reads which of the probe pods' addresses another host answered for when the pods started.
// The nodes send those probes, because the pods lack the privileges.
func (c *check) findConflicts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, m := range c.members {
		if m.seen == nil {
			continue
		}
		conflicts, err := explain.Conflicts(ctx, c.api, m.seen)
		if err != nil {
			c.progress("warning: cannot tell whether other hosts use the probe pods' addresses: %v", err)
			c.unseen = append(c.unseen, "whether other hosts use the probe pods' addresses, because the pods' events cannot be read")
			return
		}
		for _, ip := range slices.Sorted(maps.Keys(conflicts)) {
			// If two probe pods have the address, the report says that instead.
			addr, _ := netip.ParseAddr(ip)
			if !slices.ContainsFunc(c.members, func(other *member) bool { return other != m && slices.Contains(other.IPs, addr) }) {
				m.Conflicts = append(m.Conflicts, conflicts[ip])
			}
		}
	}
}

// addGateways reports the gateways that do not answer, except to nodes whose own fault is known.
func (c *check) addGateways(r *Report) {
	silent := map[netip.Addr][]string{}
	routed := map[netip.Addr]bool{}
	for _, m := range c.working() {
		for _, g := range m.Gateways {
			if !g.Answers && m.Fault == "" {
				silent[g.IP] = append(silent[g.IP], m.Name)
				routed[g.IP] = routed[g.IP] || g.Routed
			}
		}
	}
	for _, ip := range slices.SortedFunc(maps.Keys(silent), netip.Addr.Compare) {
		text := fmt.Sprintf("the gateway %s does not answer ARP or neighbour discovery from %s; "+
			"check that it is up and has this address on the network's VLAN", ip, output.Some(silent[ip]))
		switch {
		case len(c.members) == 1 && !c.members[0].reachesGateway(): // nothing shows that the link works
			r.problem("%s; otherwise %s", text, c.linkCauses(c.members...))
		case routed[ip]:
			r.problem("%s", text)
		default:
			r.Warnings = append(r.Warnings, text+"; no route of the network uses it")
		}
	}
}

// answering returns the gateways that answered on some node.
func (r *Report) answering() (ips []string) {
	for _, n := range r.Nodes {
		for _, g := range n.Gateways {
			if g.Answers && !slices.Contains(ips, g.IP.String()) {
				ips = append(ips, g.IP.String())
			}
		}
	}
	return ips
}
