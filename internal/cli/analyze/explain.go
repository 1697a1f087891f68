// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/ipam"
)

// Explanation is the result of Explain.
type Explanation struct {
	// Node is set if that node's agent made the plan.
	Node string    `json:"node,omitempty"`
	Pods []PodPlan `json:"pods"`
	// Problems holds findings from outside planning: malformed documents and Weft's
	// configuration.
	Problems []Finding `json:"problems"`
	// Unseen lists what could not be checked, and what was assumed instead.
	Unseen []string `json:"unseen"`
}

// PodPlan is the plan of one pod.
type PodPlan struct {
	Namespace   string       `json:"namespace"`
	Name        string       `json:"name"`
	Source      *Source      `json:"source,omitempty"`
	OK          bool         `json:"ok"` // Faults is empty
	Decisions   []Decision   `json:"decisions"`
	Attachments []Attachment `json:"attachments"`
	// Faults holds the errors that make ADD fail, in order of occurrence.
	Faults   []Finding `json:"faults"`
	Warnings []Finding `json:"warnings"`
	// The pod's state on its node, if the agent was queried.
	Sandboxes     []debug.Sandbox      `json:"sandboxes,omitempty"`
	NetworkStatus *debug.NetworkStatus `json:"networkStatus,omitempty"`

	rows [][]string // the sandboxes as a table
}

// Attachment is one interface of a pod, as far as it could be planned.
type Attachment struct {
	Interface string   `json:"interface"`
	Network   string   `json:"network"`
	Default   bool     `json:"default"`
	Plugins   []string `json:"plugins"`
	// The next four fields are set only if planning succeeded.
	RuntimeConfig map[string]json.RawMessage `json:"runtimeConfig,omitempty"`
	Args          string                     `json:"args,omitempty"` // CNI_ARGS
	Gateways      []string                   `json:"gateways,omitempty"`
	Device        string                     `json:"device,omitempty"`
	Decisions     []Decision                 `json:"decisions"`

	ipam []string // types of IPAM plugins
}

// Decision is one planning result and its reason.
type Decision struct {
	Subject string  `json:"subject"`
	Value   string  `json:"value"`
	Reason  string  `json:"reason"`
	Source  *Source `json:"source,omitempty"` // nil if the input is not from a file
}

// Faulty reports whether the explanation contains an error.
func (e *Explanation) Faulty() bool {
	return slices.ContainsFunc(e.Pods, func(p PodPlan) bool { return !p.OK }) ||
		slices.ContainsFunc(e.Problems, func(f Finding) bool { return f.Severity == SeverityFault })
}

// Explain plans the pod "namespace/name", or all pods if pod is empty. If binPath is not empty, it
// also looks for the plugins in those colon-separated directories. An unknown pod yields ErrNoPod.
func (w *World) Explain(ctx context.Context, pod, binPath string) (*Explanation, error) {
	e := &Explanation{Pods: []PodPlan{}, Problems: slices.Concat(w.findings, w.mistakes), Unseen: append([]string{}, w.unseen...)}
	for _, p := range w.problems {
		e.Problems = append(e.Problems, w.problem(p))
	}
	if e.Problems == nil {
		e.Problems = []Finding{}
	}
	for _, p := range w.Set.Pods {
		if pod != "" && p.Namespace+"/"+p.Name != pod {
			continue
		}
		planned, unseen := w.explainPod(ctx, p, binPath)
		if w.live != nil && w.live.err != nil {
			return nil, w.live.err
		}
		e.Pods = append(e.Pods, planned)
		for _, text := range unseen {
			if !slices.Contains(e.Unseen, text) {
				e.Unseen = append(e.Unseen, text)
			}
		}
	}
	if binPath == "" {
		e.Unseen = append(e.Unseen, "whether the node has the plugins, and whether they will succeed")
	} else {
		e.Unseen = append(e.Unseen, "whether the plugins will succeed")
	}
	if pod != "" && len(e.Pods) == 0 {
		return nil, fmt.Errorf("explain pod %s: %w", pod, ErrNoPod)
	}
	return e, nil
}

// Placeholders for values that the runtime supplies.
const (
	containerID = "CONTAINERID"
	ifName      = "eth0"
)

// run plans a pod, or only the configured networks if pod is nil. It also returns the assumptions it
// made.
func (w *World) run(ctx context.Context, pod *manifests.Pod) (plan.Output, []string, error) {
	n := &node{w: w}
	in := plan.Input{Conf: w.conf, Sandbox: plan.Sandbox{ContainerID: containerID, IfName: ifName}, LookUp: true}
	if pod != nil {
		n.pod = *pod
		n.pod.Annotations = maps.Clone(pod.Annotations)
		in.Pod = &n.pod.Pod
	}
	out, err := planner.Explain(ctx, in, n, n.read)
	if slices.ContainsFunc(out.Decisions, func(d plan.Decision) bool { return d.Subject == plan.SubjectAddress }) {
		n.note("whether ipam.enabled is set and addresses are free (weft get pools)")
	}
	return out, n.unseen, err
}

func (w *World) explainPod(ctx context.Context, pod manifests.Pod, binPath string) (PodPlan, []string) {
	p := PodPlan{
		Namespace: pod.Namespace, Name: pod.Name,
		Decisions: []Decision{}, Attachments: []Attachment{}, Faults: []Finding{}, Warnings: []Finding{},
	}
	if w.live == nil {
		p.Source = &Source{File: pod.Place.File, Line: pod.Place.Line}
	}
	if pod.HostNetwork {
		p.OK, p.Decisions = true, append(p.Decisions, Decision{Subject: "hostNetwork", Value: "true", Reason: get.HostNetworkText})
		p.Warnings = append(p.Warnings, w.hostNetworkWarnings(&pod)...)
		return p, nil
	}
	out, notSeen, err := w.run(ctx, &pod)
	for _, d := range out.Decisions {
		p.decide(d, w.source(d.Object, d.Field, "", -1))
	}
	p.Faults = append(p.Faults, w.faults(err)...)
	if out.Plan != nil {
		for i := range out.Plan.Attachments {
			p.Attachments[i].fill(&out.Plan.Attachments[i])
		}
	}
	for _, v := range out.Warnings {
		p.Warnings = append(p.Warnings, w.warning(v))
	}
	if binPath != "" {
		p.findPlugins(binPath)
	}
	p.OK = len(p.Faults) == 0
	return p, notSeen
}

// decide adds a decision to the pod or to its attachment.
func (p *PodPlan) decide(d plan.Decision, source *Source) {
	decision := Decision{Subject: string(d.Subject), Value: d.Value, Reason: d.Reason, Source: source}
	if d.Attachment < 0 {
		p.Decisions = append(p.Decisions, decision)
		return
	}
	for len(p.Attachments) <= d.Attachment {
		p.Attachments = append(p.Attachments, Attachment{Default: len(p.Attachments) == 0, Plugins: []string{}, Decisions: []Decision{}})
	}
	a := &p.Attachments[d.Attachment]
	a.Decisions = append(a.Decisions, decision)
	switch d.Subject { //nolint:exhaustive // the others are details
	case plan.SubjectInterface:
		a.Interface = d.Value
	case plan.SubjectNetwork:
		a.Network = d.Value
	case plan.SubjectConfiguration:
		a.Plugins = strings.Split(d.Value, ", ")
	}
}

// fill copies the fields that only a complete plan has.
func (a *Attachment) fill(planned *plan.Attachment) {
	a.RuntimeConfig, a.Args, a.Device = planned.RuntimeConfig, planned.Args, planned.DeviceID
	for _, g := range planned.Gateways {
		a.Gateways = append(a.Gateways, g.String())
	}
	a.Plugins = []string{}
	for _, plugin := range planned.Conf.Plugins {
		a.Plugins = append(a.Plugins, plugin.Type)
		if plugin.IPAM != "" {
			a.ipam = append(a.ipam, plugin.IPAM)
		}
	}
}

// findPlugins checks that each plugin binary exists, as weft-cni does. A missing IPAM plugin is only a
// warning unless the main plugin is known to execute it.
func (p *PodPlan) findPlugins(path string) {
	for i := range p.Attachments {
		a := &p.Attachments[i]
		for j, plugin := range slices.Concat(a.Plugins, a.ipam) {
			if plugin == unseen || plugin == "" || plugin == ipam.Type { // the agent installs weft-ipam
				continue
			}
			_, err := delegate.Find(plugin, path)
			switch {
			case err == nil:
			case j >= len(a.Plugins) && !slices.ContainsFunc(a.Plugins, netconf.RunsIPAM):
				p.Warnings = append(p.Warnings, Finding{Severity: SeverityWarning, Object: "network " + a.Network, Field: "ipam.type", Text: err.Error()})
			default:
				p.Faults = append(p.Faults, Finding{Severity: SeverityFault, Object: "network " + a.Network, Text: err.Error(), Code: uint(cnierr.Config)})
			}
		}
	}
}
