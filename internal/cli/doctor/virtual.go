// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
)

// checkVirtualNodes warns about the virtual nodes that the agents' DaemonSet selects, or will once it is installed.
func (d *ClusterDoctor) checkVirtualNodes(agentNodes []string) {
	installed := len(d.agents) > 0
	selected := slices.DeleteFunc(slices.Clone(d.virtual), func(node string) bool { return installed && !slices.Contains(agentNodes, node) })
	if len(selected) > 0 {
		d.Add(ResultWarn, checks.Nodes, "no agent can run on "+output.Some(selected)+", and a pod that waits there stalls each rollout",
			"exclude Fargate and virtual-kubelet nodes with the Helm flag --set-json 'agent.affinity="+cluster.NotVirtual+"'")
	}
}

func isAgent(pod *corev1.Pod) bool {
	return pod.Labels["app.kubernetes.io/name"] == "weft" && pod.Labels["app.kubernetes.io/component"] == "agent"
}

// targetNode returns the node of a DaemonSet's pod. Until the pod is scheduled, only its affinity names that.
func targetNode(pod *corev1.Pod) string {
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		for _, term := range a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
			if len(term.MatchFields) == 1 && len(term.MatchFields[0].Values) == 1 {
				return term.MatchFields[0].Values[0]
			}
		}
	}
	return pod.Spec.NodeName
}
