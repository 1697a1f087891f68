// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/output"
)

// Agent is the part of *debug.Client that explain and doctor use.
type Agent interface {
	Node(ctx context.Context) (*debug.NodeAnswer, error)
	Pods(ctx context.Context, namespace, name string) (*debug.PodsAnswer, error)
	Networks(ctx context.Context, namespace string) (*debug.NetworksAnswer, error)
	Explain(ctx context.Context, namespace, name string) (*debug.PlanAnswer, error)
}

// NodeState is the output of get node on a node.
type NodeState struct {
	debug.NodeAnswer
}

// NodePods is the output of get pods on a node.
type NodePods struct {
	debug.PodsAnswer
	Unseen []string `json:"unseen"`
}

// NodeNetworks is the output of get networks on a node.
type NodeNetworks struct {
	debug.NetworksAnswer
	Unseen []string `json:"unseen"`
}

// AgentNode returns the detailed state of one agent.
func AgentNode(ctx context.Context, agent *debug.Client, _ Request) (output.Result, error) {
	answer, err := agent.Node(ctx)
	if err != nil {
		return output.Result{}, err
	}
	state := &NodeState{*answer}
	return output.Result{Value: state, Table: state.WriteTable, Names: []string{answer.Node}}, nil
}

// AgentPods lists the pods on the agent's node.
func AgentPods(ctx context.Context, agent *debug.Client, r Request) (output.Result, error) {
	answer, err := agent.Pods(ctx, r.Namespace, "")
	if err != nil {
		return output.Result{}, err
	}
	l := &NodePods{*answer, Truncated(answer.LeftOut, "pod")}
	names := Keep(r, &l.Pods, func(item debug.Pod) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// AgentNetworks lists the NADs cached on the agent's node.
func AgentNetworks(ctx context.Context, agent *debug.Client, r Request) (output.Result, error) {
	answer, err := agent.Networks(ctx, r.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	l := &NodeNetworks{*answer, Truncated(answer.LeftOut, "network")}
	names := Keep(r, &l.Networks, func(item debug.Network) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// Truncated returns a note about the n items that the agent omitted, if any.
func Truncated(n int, what string) []string {
	if n == 0 {
		return []string{}
	}
	return []string{fmt.Sprintf("%s beyond the agent's response size limit (select a namespace with -n)", output.Count(n, what))}
}

// WriteTable prints the state.
func (s *NodeState) WriteTable(w io.Writer) error {
	n := &s.State
	p := output.Page{W: w}
	ready := "ready"
	if !n.Ready {
		ready = "not ready"
	}
	p.Line("node %s  %s", n.Name, ready)

	rows := [][]string{}
	for _, c := range n.Conditions {
		rows = append(rows, []string{"  " + c.Name, output.YesNo(c.OK), output.Age(s.Now, c.Since), output.OneLine(c.Why)})
	}
	p.Table(rows)

	published := "published"
	if n.Conf.Disabled {
		published = "disabled"
	} else if !n.Conf.Published {
		published = "not published"
	}
	rows = [][]string{
		{"conf", strings.TrimSuffix(n.Conf.Path+", "+published+": "+output.OneLine(n.Conf.Fault), ": ")},
		{"primary", cmp.Or(n.Conf.Primary, "none")},
		{"cache", "synced: " + output.YesNo(n.Cache.Synced) + ", last API server contact: " + output.Ago(s.Now, n.Cache.LastContact)},
		{"counts", fmt.Sprintf("%s, %s, %s (%d unfinished, %d orphaned, %d quarantined, %d newer), %s pending",
			output.Count(n.Counts.Pods, "pod"), output.Count(n.Counts.Networks, "network"), output.Count(n.Counts.Records, "record"),
			n.Counts.HalfDone, n.Counts.Dead, n.Counts.Quarantined, n.Counts.Newer, output.Count(n.Counts.PendingStatus, "status update"))},
		{"versions", "agent " + cmp.Or(n.Versions.Agent, "unknown") + ", weft-cni " + cmp.Or(n.Versions.Plugin, "unknown")},
		{"started", output.Ago(s.Now, n.Started)},
	}
	p.Table(rows)
	return p.Err
}

// WriteTable prints one row per attachment.
func (p *NodePods) WriteTable(w io.Writer) error {
	rows := [][]string{{"NAMESPACE", "NAME", "INTERFACE", "NETWORK", "MAC", "ADDRESSES", "PHASE", "SINCE", "STATUS", "PROBLEM"}}
	for i := range p.Pods {
		pod := &p.Pods[i]
		status := cmp.Or(string(pod.NetworkStatus.State), "-")
		if len(pod.Sandboxes) == 0 {
			rows = append(rows, []string{pod.Namespace, pod.Name, "-", "-", "-", "-", "-", "-", status, podProblem(pod, nil, "no sandbox")})
		}
		for j := range pod.Sandboxes {
			for _, cells := range AttachmentRows(p.Now, pod, &pod.Sandboxes[j]) {
				rows = append(rows, slices.Concat([]string{pod.Namespace, pod.Name}, cells[:6], []string{status}, cells[6:]))
			}
		}
	}
	return output.Table(w, rows)
}

// AttachmentRows returns interface, network, MAC, addresses, phase, age and problem for each
// attachment of a sandbox.
func AttachmentRows(now time.Time, pod *debug.Pod, s *debug.Sandbox) [][]string {
	if len(s.Attachments) == 0 {
		return [][]string{{s.Interface, "-", "-", "-", "-", output.Age(now, s.Created), podProblem(pod, s, "")}}
	}
	var rows [][]string
	for _, a := range s.Attachments {
		rows = append(rows, []string{
			cmp.Or(a.Interface, "-"), cmp.Or(a.Network, "-"), cmp.Or(a.MAC, "-"), cmp.Or(strings.Join(a.Addresses, ","), "-"),
			string(a.Phase), output.Age(now, a.Since), podProblem(pod, s, a.Fault),
		})
	}
	return rows
}

// podProblem joins the errors of an attachment, its sandbox and its pod.
func podProblem(pod *debug.Pod, s *debug.Sandbox, fault string) string {
	var all []string
	add := func(is bool, text string) {
		if is && text != "" {
			all = append(all, text)
		}
	}
	add(true, fault)
	if s != nil {
		add(true, s.Fault)
		add(s.Dead, "the sandbox no longer exists")
		add(s.Deletes > 0, "DEL was attempted "+output.Count(s.Deletes, "time"))
	}
	add(!pod.Cached, "the API server has no such pod")
	add(pod.NetworkStatus.Fault != "", "status: "+pod.NetworkStatus.Fault)
	return output.OneLine(strings.Join(all, "; "))
}

// WriteTable prints the networks.
func (nn *NodeNetworks) WriteTable(w io.Writer) error {
	rows := [][]string{{"NAMESPACE", "NAME", "TYPES", "RESOURCE", "PODS", "PROBLEM"}}
	for _, n := range nn.Networks {
		problem := n.Problem
		if n.Gone {
			problem = strings.TrimSuffix("the API server has no such network; "+problem, "; ")
		}
		rows = append(rows, []string{
			n.Namespace, n.Name, cmp.Or(strings.Join(n.Types, ","), "-"), cmp.Or(n.Resource, "-"), strconv.Itoa(n.Pods), output.OneLine(problem),
		})
	}
	return output.Table(w, rows)
}

// PluginsVisible reports whether the plugins in the agent's binDir can be checked from here.
// In the agent's container the directory, or the targets of its symlinks, may not be mounted.
func PluginsVisible(binDir string) bool {
	visible := false
	for _, dir := range filepath.SplitList(binDir) {
		entries, err := os.ReadDir(dir)
		visible = visible || err == nil
		for _, e := range entries {
			if target, _ := os.Readlink(filepath.Join(dir, e.Name())); filepath.IsAbs(target) {
				if _, err := os.Stat(filepath.Dir(target)); err != nil {
					return false
				}
			}
		}
	}
	return visible
}
