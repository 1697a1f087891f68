// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/kube/rest"
)

// checkWeftCNI chooses the remedy for a pod whose runtime cannot find weft-cni. A user who may not read the
// node or its agent gets the remedy for both causes.
func (ex *examination) checkWeftCNI(ctx context.Context) {
	if ex.Node == "" || ex.Failure == nil || !cluster.CannotFindWeftCNI(ex.Failure.Message) {
		return
	}
	var node *corev1.Node
	if nodes, _ := cluster.Nodes(ctx, ex.api, rest.Query{Fields: "metadata.name=" + ex.Node}); len(nodes) == 1 {
		node = &nodes[0]
	}
	ex.Failure.Cause, ex.Failure.Remedy = cause.PluginMissing, WeftCNIRemedy(ctx, ex.api, ex.Node, node)
}

// checkRemovedWeftCNI explains a waiting pod that has no event, because it is new or its events have expired.
func (ex *examination) checkRemovedWeftCNI(ctx context.Context) {
	if ex.Failure != nil || ex.pod.Spec.HostNetwork {
		return
	}
	agents, _ := cluster.Agents(ctx, ex.api) // checkNode reports the error if the pod needs the agent
	if agent := agents[ex.Node]; agent.LostWeftCNI() {
		problem, remedy := agent.Problem()
		ex.attribute(cause.PluginMissing, problem, remedy)
	}
}

// WeftCNIRemedy looks up the agent for cluster.WeftCNIRemedy. node may be nil.
func WeftCNIRemedy(ctx context.Context, api rest.Finder, name string, node *corev1.Node) string {
	agents, _ := cluster.Agents(ctx, api) // the remedy then covers both causes
	return cluster.WeftCNIRemedy(node, agents[name])
}

// checkTaintedNodes looks for a node that the scheduler avoids because its runtime cannot find weft-cni.
// While another node is ready, that need not be why the pod waits.
func (ex *examination) checkTaintedNodes(ctx context.Context) {
	if ex.Failure == nil || !strings.Contains(ex.Failure.Message, "untolerated taint") {
		return
	}
	nodes, err := cluster.Nodes(ctx, ex.api, rest.Query{})
	if err != nil {
		ex.skip("the tainted nodes", err)
		return
	}
	i := slices.IndexFunc(nodes, func(n corev1.Node) bool { return cluster.CannotFindWeftCNI(cluster.NodeProblem(&n)) })
	if i < 0 {
		return
	}
	problem := "node " + nodes[i].Name + " is not ready, because its container runtime cannot find weft-cni"
	remedy := WeftCNIRemedy(ctx, ex.api, nodes[i].Name, &nodes[i])
	if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return cluster.NodeProblem(&n) == "" }) {
		ex.Warnings = append(ex.Warnings, problem+"; "+remedy)
		return
	}
	ex.attribute(cause.PluginMissing, problem, remedy)
}
