// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/rule"
)

// checkNodeRisk reports the nodes that a pod of the network would disconnect, as far as the agents' reports show that.
// It is a fault only if a pod waits there, because the network may be meant for other nodes.
func (d *ClusterDoctor) checkNodeRisk(network string, nad plan.NAD, nodes []string) {
	conf, err := netconf.ParseNetwork([]byte(nad.Config), "")
	if err != nil {
		return // lint reports it
	}

	type finding struct {
		remedy string
		nodes  []string
	}
	byHarm := map[string]finding{}
	risks := map[string]plan.NodeRisk{} // by link, which most nodes have in common
	named := conf.Wire().Link
	for _, node := range nodes {
		agent := d.agents[node]
		link := named
		if nad.HostLink != "" {
			link, _ = agent.Report.HostLink(nad.HostLink) // an unknown link harms nothing
		}
		if _, known := risks[link]; !known {
			risks[link] = plan.NodeRiskOf(&plan.Attachment{Conf: conf}, link, nad.IgnoreRules)
		}
		if harm, remedy := harmTo(agent, risks[link]); harm != "" {
			byHarm[harm] = finding{remedy, append(byHarm[harm].nodes, node)}
		}
	}

	for _, harm := range slices.Sorted(maps.Keys(byHarm)) {
		f := byHarm[harm]
		result := faultIf(d.podWaits(f.nodes, []string{network}))
		d.addAboutNetwork(result, rule.DisconnectsNode, network, "on "+output.Some(f.nodes)+", it "+harm, f.remedy)
	}
}

// harmTo returns the result of plan.NodeRisk.Harm for an agent's node.
func harmTo(agent *cluster.Agent, risk plan.NodeRisk) (harm, remedy string) {
	if risk.Link == "" || agent.Report == nil {
		return "", ""
	}
	for _, host := range agent.Status.HostIPs {
		ip, _ := netip.ParseAddr(host.IP) // no link has an invalid one
		if harm, remedy := risk.Harm(nodeLinkOf(agent.Report, ip)); harm != "" {
			return harm, remedy
		}
	}
	return "", ""
}

// nodeLinkOf describes the link that has an address. A report shows neither routers, prefix lengths, nor the ports of
// bridges and bonds.
func nodeLinkOf(r *nodereport.Report, ip netip.Addr) plan.NodeLink {
	node := plan.NodeLink{IP: ip}
	for _, name := range slices.Sorted(maps.Keys(r.Addresses)) {
		if slices.Contains(r.Addresses[name], ip) {
			node.Name = name
		}
	}
	for _, own := range r.Addresses[node.Name] {
		node.Addrs = append(node.Addrs, netip.PrefixFrom(own, own.BitLen()))
	}
	if lowest, stacked := r.Stack[node.Name]; stacked {
		node.Below = []string{lowest.Link}
	}
	return node
}
