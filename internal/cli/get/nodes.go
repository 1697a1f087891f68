// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

// NodeList is the output of get nodes.
type NodeList struct {
	Nodes  []Node   `json:"nodes"`
	Unseen []string `json:"unseen"`
}

// Node is the health of Weft on one node.
type Node struct {
	Name     string `json:"name"`
	Healthy  bool   `json:"healthy"`
	AgentPod string `json:"agentPod,omitempty"` // namespace/name
	Version  string `json:"version,omitempty"`
	Runtime  string `json:"runtime,omitempty"`
	// Plugins is empty if the agent does not report them.
	Plugins []string `json:"plugins"`
	// MissingPlugins are named by a NAD but not installed. They do not make the node
	// unhealthy, since the network may be meant for other nodes.
	MissingPlugins []string `json:"missingPlugins"`
	Problem        string   `json:"problem,omitempty"`
	Remedy         string   `json:"remedy,omitempty"`
	Warnings       []string `json:"warnings,omitempty"`
}

// ListNodes lists the Linux nodes with the health of their agents.
func ListNodes(ctx context.Context, api rest.Finder, r Request) (output.Result, error) {
	nodes, err := cluster.Nodes(ctx, api, r.Select(api, rest.Nodes()).Query)
	if err != nil {
		return output.Result{}, err
	}
	agents, err := cluster.Agents(ctx, api)
	if err != nil {
		return output.Result{}, err
	}
	l := &NodeList{Nodes: []Node{}, Unseen: []string{}}
	nads, err := api.Find(ctx, rest.Query{Resource: rest.NADs()})
	if err != nil && !cluster.NotServed(err) {
		l.Unseen = append(l.Unseen, "missing plugins: "+err.Error())
	}
	needed := NeededPlugins(nads)
	for _, node := range nodes {
		if cluster.Supported(&node) {
			l.Nodes = append(l.Nodes, NodeHealth(&node, agents[node.Name], needed))
		}
	}
	names := Keep(r, &l.Nodes, func(n Node) string { return n.Name })
	return output.Result{
		Value: l,
		Names: names,
		Notes: l.Unseen,
		Table: func(w io.Writer) error { return output.Table(w, narrow(l.rows(), 2)) },
		Wide:  func(w io.Writer) error { return output.Table(w, l.rows()) },
	}, nil
}

// NeededPlugins maps each plugin and IPAM type to the NADs (namespace/name) that name it.
func NeededPlugins(nads []rest.Object) map[string][]string {
	needed := map[string][]string{}
	for _, nad := range nads {
		n := ParseNetwork(nad)
		for _, plugin := range slices.Concat(n.Types, n.IPAM) {
			needed[plugin] = append(needed[plugin], n.Namespace+"/"+n.Name)
		}
	}
	return needed
}

// NodeHealth combines a node's conditions with the state of its agent, which may be nil.
func NodeHealth(node *corev1.Node, agent *cluster.Agent, needed map[string][]string) Node {
	n := Node{Name: node.Name, Runtime: node.Status.NodeInfo.ContainerRuntimeVersion, Plugins: []string{}, MissingPlugins: []string{}}
	n.Problem, n.Remedy = agent.Problem()
	if problem := cluster.NodeProblem(node); problem != "" {
		n.Problem = strings.TrimSuffix("the node "+problem+"; "+n.Problem, "; ")
		n.Remedy = "kubectl describe node " + node.Name
		if cluster.CannotFindWeftCNI(problem) {
			n.Remedy = cluster.WeftCNIRemedy(node, agent)
		}
	}
	n.Healthy = n.Problem == ""
	if agent == nil {
		return n
	}
	n.AgentPod = agent.Namespace + "/" + agent.Name
	if r := agent.Report; r != nil {
		n.Version = r.Version
		n.Warnings = slices.Concat(r.Warnings, r.Refused)
		n.Plugins = append(n.Plugins, r.Plugins...)
	}
	for _, plugin := range slices.Sorted(maps.Keys(needed)) {
		if plugin != ipam.Type && !agent.Allocates(plugin) && agent.Report.Lacks(plugin) { // weft-ipam is part of Weft
			n.MissingPlugins = append(n.MissingPlugins, plugin)
		}
	}
	return n
}

func (l *NodeList) rows() [][]string {
	rows := [][]string{{"NAME", "HEALTHY", "VERSION", "MISSING PLUGINS", "RUNTIME", "AGENT POD", "PROBLEM"}}
	for _, n := range l.Nodes {
		missing := commas(n.MissingPlugins)
		if len(n.Plugins) == 0 || len(l.Unseen) > 0 {
			missing = "unknown"
		}
		rows = append(rows, []string{
			n.Name, output.YesNo(n.Healthy), output.Dash(n.Version), missing, output.Dash(n.Runtime), output.Dash(n.AgentPod),
			output.OneLine(cmp.Or(n.Problem, strings.Join(n.Warnings, "; "))),
		})
	}
	return rows
}
