// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/cni/multus"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
)

// checkTakeOver checks that Weft would attach a node's new pods if Multus' file disappeared now. The printed
// steps run it once for each node, so it reads no other node or agent.
func checkTakeOver(ctx context.Context, api *rest.Client, name string) (*doctor.Report, error) {
	node, agent, err := readNode(ctx, api, name)
	if err != nil {
		return nil, err
	}

	report := doctor.NewReport()
	report.Node = name
	if problem, remedy := whyMultusIsNeeded(agent); problem != "" {
		report.AddAt(doctor.ResultFault, checks.TakeOver, "node "+name, "", problem, "keep Multus running on this node; "+remedy)
		return report, nil
	}
	report.OK(checks.TakeOver, "%s is in place, so Multus can be stopped on node %s", agent.Report.Conflist, name)
	checkConfName(report, path.Base(agent.Report.Conflist))
	checkNodePlugins(ctx, report, api, node, agent)
	return report, nil
}

// checkNodePlugins warns about each plugin that a network needs and the node lacks.
func checkNodePlugins(ctx context.Context, report *doctor.Report, api *rest.Client, node *corev1.Node, agent *cluster.Agent) {
	nads, err := api.List(ctx, rest.NADs(), "")
	if err != nil {
		report.Add(doctor.ResultFault, checks.Networks, "cannot list the networks: "+err.Error(), "run weft doctor --cluster")
		return
	}

	needed := get.NeededPlugins(nads)
	for _, plugin := range get.NodeHealth(node, agent, needed).MissingPlugins {
		report.AddAt(doctor.ResultWarn, checks.Plugins, "plugin "+plugin, "", "is missing; needed by "+output.Some(needed[plugin]), explain.InstallPlugins)
	}
}

// readNode returns a node that can run Weft, and its agent or nil.
func readNode(ctx context.Context, api *rest.Client, name string) (*corev1.Node, *cluster.Agent, error) {
	nodes, err := cluster.Nodes(ctx, api, rest.Query{Fields: "metadata.name=" + name})
	if err != nil {
		return nil, nil, err
	}
	agents, err := cluster.Agents(ctx, podsOnNode{api: api, node: name})
	if err != nil {
		return nil, nil, err
	}

	agent := agents[name]
	i := slices.IndexFunc(nodes, func(n corev1.Node) bool { return n.Name == name })
	if i < 0 || (!cluster.Supported(&nodes[i]) && !agent.Ready()) {
		return nil, nil, errors.New("node " + name + " not found, or it does not run Linux")
	}
	return &nodes[i], agent, nil
}

// podsOnNode limits queries for pods to one node.
type podsOnNode struct {
	api  rest.Finder
	node string
}

// Find implements rest.Finder.
func (p podsOnNode) Find(ctx context.Context, q rest.Query) ([]rest.Object, error) {
	q.Fields = strings.TrimPrefix(q.Fields+",spec.nodeName="+p.node, ",")
	return p.api.Find(ctx, q)
}

// whyMultusIsNeeded returns why a node cannot do without Multus and what to do, or empty strings if its agent
// reports that Weft's conflist is in place. agent may be nil.
//
// Readiness does not decide this. An agent that withdraws, or serves only claims, is ready without a conflist,
// and one that waits for Multus' file to go is unready with one.
func whyMultusIsNeeded(agent *cluster.Agent) (problem, remedy string) {
	const (
		noConflist  = "Weft has not written its conflist yet: "
		repeatSteps = "run weft doctor --migrate --cluster again, and follow the steps that it prints from step 1"
	)
	report := agent.LastReport()
	problem, remedy = agent.Problem()
	remedy = "if this lasts, " + cmp.Or(remedy, "install the chart of this command's version")

	switch {
	case agent.Removing():
		return problem, repeatSteps
	case report.CNIDisabled:
		return "Weft attaches no networks there, because agent.config.cni.enabled is false", repeatSteps
	case agent == nil, agent.DeletionTimestamp != nil, cluster.Waiting(&agent.Pod) != nil:
		return problem, remedy // a report would be that of an agent that has stopped
	case report.Conflist != "":
		return "", ""
	case len(report.Problems) > 0:
		return noConflist + report.Problems[0], remedy // the next one only says that Multus' file is first
	}
	return noConflist + cmp.Or(problem, "the agent has not reported one; it may still be starting"), remedy
}

// checkConfName warns if a starting Multus would take Weft's file for the primary network, and sort before it.
func checkConfName(r *doctor.Report, name string) {
	if name > multus.File && !strings.HasPrefix(name, multus.File) {
		r.AddAt(doctor.ResultWarn, checks.MultusRuns, "file "+name, "", "a restarting Multus would take this file for the primary network, and pods could not start",
			"install Weft with the values that weft doctor --migrate --cluster prints")
	}
}
