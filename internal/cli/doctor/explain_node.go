// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/json"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/kube/rest"
)

// ExplainNode checks a node using its agent's state and the API server. Either may be nil.
func ExplainNode(ctx context.Context, name string, agent *debug.NodeAnswer, api *rest.Client) *Report {
	c := NewReport()
	c.Node = name
	switch {
	case agent == nil:
		c.Skip("the agent's internal state (run weft doctor on node %s)", name)
	case agent.Node != name:
		c.Skip("the agent of node %s: the local agent is on node %s", name, agent.Node)
	default:
		c.agentState(agent)
		a := agent.State.Counts
		c.Info(checks.AgentCounts, "%s, %s, %s, %d of them unfinished, %d orphaned, %d quarantined",
			output.Count(a.Pods, "pod"), output.Count(a.Networks, "network"),
			output.Count(a.Records, "record"), a.HalfDone, a.Dead, a.Quarantined)
	}
	if api == nil {
		c.Skip("the Node object and its pods (no kubeconfig)")
		return c
	}

	pods, err := rest.List[corev1.Pod](ctx, api, rest.Query{Resource: rest.Pods(), Fields: "spec.nodeName=" + name})
	c.nodeObject(ctx, name, api, pods)
	if err != nil {
		c.Skip("the node's pods: %v", err)
	} else {
		c.nodePods(ctx, name, api, pods)
	}
	c.nodeConfig(ctx, name, api)
	c.Skip("the node's files: configurations, plugins, records (weft doctor on that node)")
	return c
}

// nodeObject checks the node's conditions.
func (r *Report) nodeObject(ctx context.Context, name string, api *rest.Client, pods []corev1.Pod) {
	var node corev1.Node
	objects, err := api.Find(ctx, rest.Query{Resource: rest.Nodes(), Fields: "metadata.name=" + name})
	if len(objects) > 0 {
		err = json.Unmarshal(objects[0].Raw, &node)
	}
	switch problem := cluster.NodeProblem(&node); {
	case err != nil:
		r.Skip("the node: %v", err)
	case node.Name != name:
		r.Add(ResultFault, checks.Node, "the API server has no node "+name, "list the nodes with weft get nodes")
	case cluster.CannotFindWeftCNI(problem):
		r.Add(ResultFault, checks.Node, problem, explain.WeftCNIRemedy(ctx, api, name, &node))
	case problem != "":
		r.Add(ResultFault, checks.Node, problem, "check the kubelet and the primary CNI plugin: kubectl describe node "+name)
	case len(node.Status.Conditions) == 0:
		r.Add(ResultWarn, checks.Node, "the kubelet has not reported a status yet", "")
	default:
		r.OK(checks.Node, "is ready")
		var onNode sandboxes
		for i := range pods {
			onNode.add(&pods[i])
		}
		if pod, ok := r.blockedPods(ctx, api, onNode)[name]; ok {
			r.addBlocked(checks.Node, name, pod, explain.WeftCNIRemedy(ctx, api, name, &node))
		}
	}
}

// nodePods checks the node's agent pod and the network status of its other pods.
func (r *Report) nodePods(ctx context.Context, name string, api *rest.Client, pods []corev1.Pod) {
	var agent *cluster.Agent
	pulling := explain.Pulling(ctx, api)
	requesting := 0
	for _, pod := range pods {
		if facts.Finished(pod.Status.Phase) {
			continue
		}
		if isAgent(&pod) && !agent.Ready() {
			agent = &cluster.Agent{Pod: pod, Report: nodereport.Parse(pod.Annotations)}
		}
		if !cluster.NeedsNetworks(&pod) {
			continue
		}
		requesting++
		o := cluster.ObjectOf(&pod)
		p := get.ParsePod(o)
		if starting := p.Stale && pulling(o); !p.Complete && !starting {
			full := p.Namespace + "/" + p.Name
			r.Add(ResultWarn, checks.Pods, full+": "+p.Problem, "weft explain pod "+full)
		}
	}
	r.agentPod(agent)
	r.checkDownLinks(name, agent)
	r.Info(checks.Pods, "%d of %s request secondary networks", requesting, output.Count(len(pods), "pod"))
}

func (r *Report) agentPod(agent *cluster.Agent) {
	if problem, remedy := agent.Problem(); problem != "" {
		r.Add(ResultFault, checks.AgentPod, problem, remedy)
		return
	}
	for _, refusal := range agent.LastReport().Refused {
		r.Add(ResultWarn, checks.AgentPod, refusal, allowWrite)
	}

	restarts := 0
	for _, s := range agent.Status.ContainerStatuses {
		restarts += int(s.RestartCount)
	}
	r.OK(checks.AgentPod, "%s/%s is ready, with %s", agent.Namespace, agent.Name, output.Count(restarts, "restart"))
	if agent.LastReport().CNIDisabled {
		r.Info(checks.AgentPod, withoutCNI)
	}
}
