// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cli/output"
)

// A Report is the output of check network. The network works if Problems is empty.
type Report struct {
	Network  string   `json:"network"` // namespace/name
	Nodes    []Node   `json:"nodes"`
	Paths    []Path   `json:"paths"`
	Problems []string `json:"problems"`
	Warnings []string `json:"warnings,omitempty"`
}

// Node describes the probe pod on one node.
type Node struct {
	Name string `json:"name"`
	Link
	Problem string `json:"problem,omitempty"` // why the node has no measurements
	Fault   string `json:"fault,omitempty"`   // why the node is the cause of unreachable paths, and the remedy
	// Conflicts describes the pod's addresses for which another host answered.
	Conflicts []string `json:"conflicts,omitempty"`
}

// A Path is the measurement from one node to one address on another.
type Path struct {
	From      string     `json:"from"`
	To        string     `json:"to"`
	IP        netip.Addr `json:"ip"`
	Reachable bool       `json:"reachable"`
	MTU       int        `json:"mtu"` // the largest IP packet that arrived
}

func (c *check) report() *Report {
	r := &Report{Network: c.Namespace + "/" + c.Network, Paths: []Path{}, Problems: []string{}}
	holders := map[netip.Addr]string{}
	for _, m := range c.members {
		r.Nodes = append(r.Nodes, m.Node)
		for _, text := range m.Conflicts {
			r.problem("%s: %s", m.Name, text)
		}
		if m.Problem != "" {
			r.problem("%s: %s", m.Name, m.Problem)
			continue
		}
		for _, ip := range m.IPs {
			if other := holders[ip]; other != "" {
				r.problem("the pods on %s and %s both got %s; use a cluster-wide IPAM plugin, such as weft-ipam", other, m.Name, ip)
			}
			holders[ip] = m.Name
		}
		if first := c.typical(); first.MTU != m.MTU {
			r.problem(`the interface MTU is %d on %s but %d on %s; give the nodes' interfaces the same MTU, or set "mtu" in the network`,
				first.MTU, first.Name, m.MTU, m.Name)
		}
		if m.Fault != "" {
			r.problem("%s is at fault: %s", m.Name, m.Fault)
		}
		r.addPaths(m, c.atFault, c.bridge)
	}
	r.addGateways(c.working())
	return r
}

// addPaths adds a member's paths, and the problems that no node's Fault explains. bridge is empty
// unless the network needs one with an uplink.
func (r *Report) addPaths(m *member, atFault func(Path) bool, bridge string) {
	r.Paths = append(r.Paths, m.paths...)
	var unreachable, limited []string
	for _, p := range m.paths {
		switch {
		case !p.Reachable && atFault(p):
		case !p.Reachable:
			unreachable = append(unreachable, fmt.Sprintf("%s (%s)", p.To, p.IP))
		case p.MTU < m.MTU:
			limited = append(limited, fmt.Sprintf("%d bytes to %s", p.MTU, p.To))
		}
	}
	if len(unreachable) > 0 {
		hint := ""
		if !slices.ContainsFunc(m.paths, func(p Path) bool { return p.To != m.paths[0].To }) {
			hint = "; a third node would show which one is at fault"
		}
		if bridge != "" {
			hint = "; the bridge " + bridge + " needs an uplink on each node" + hint
		}
		r.problem("%s cannot reach %s; check the nodes' links and VLANs, and filters on MAC addresses or UDP port %d%s",
			m.Name, output.Some(unreachable), Port, hint)
	}
	if len(limited) > 0 {
		r.problem(`%s has MTU %d but can send only %s; raise the MTU along the path, or lower "mtu" in the network`, m.Name, m.MTU, output.Some(limited))
	}
}

func (r *Report) problem(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
}

// WriteTable prints a matrix of path MTUs, followed by the problems.
func (r *Report) WriteTable(w io.Writer) error {
	cells := map[[2]string][]string{}
	for _, p := range r.Paths {
		text, key := "unreachable", [2]string{p.From, p.To}
		if p.Reachable {
			text = strconv.Itoa(p.MTU)
		}
		cells[key] = append(cells[key], text)
	}
	rows := [][]string{{"FROM", "ADDRESSES", "MTU"}}
	for _, from := range r.Nodes {
		rows[0] = append(rows[0], "TO "+from.Name)
		var ips []string
		for _, ip := range from.IPs {
			ips = append(ips, ip.String())
		}
		row := []string{from.Name, "-", "-"}
		if from.MTU > 0 {
			row = []string{from.Name, strings.Join(ips, ","), strconv.Itoa(from.MTU)}
		}
		for _, to := range r.Nodes {
			row = append(row, output.Dash(strings.Join(cells[[2]string{from.Name, to.Name}], ",")))
		}
		rows = append(rows, row)
	}
	p := output.Page{W: w}
	p.Table(rows)
	p.Line("\nTO columns show the largest packet that arrived, in bytes.")
	for _, problem := range r.Problems {
		p.Line("Problem: %s", problem)
	}
	for _, text := range r.Warnings {
		p.Line("Warning: %s", text)
	}
	switch gateways := r.answering(); {
	case len(r.Problems) > 0:
	case len(gateways) == 0:
		p.Line("Network %s works between these %d nodes. No gateway was reached, so the path to other hosts is untested.", r.Network, len(r.Nodes))
	default:
		p.Line("Network %s works between these %d nodes, and its gateway %s answers.", r.Network, len(r.Nodes), output.Some(gateways))
	}
	return p.Err
}
