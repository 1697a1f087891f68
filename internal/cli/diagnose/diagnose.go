// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package diagnose finds out why a pod does not have its networks.
//
// It works from what happened: the pod's events and conditions, and the state of
// the node and its agent. Package analyze predicts failures from manifests instead.
// Sources that the user may not read are skipped and listed in the result.
package diagnose

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/rest"
)

// A Failure is the most recent reason for a pod to be stuck.
type Failure struct {
	Cause   Cause     `json:"cause"`
	Message string    `json:"message"`
	Remedy  string    `json:"remedy"`
	Time    time.Time `json:"time,omitzero"` // of the event, if there is one
}

// A Diagnosis is the network state of one pod.
type Diagnosis struct {
	Pod     string   `json:"pod"` // namespace/name
	Node    string   `json:"node,omitempty"`
	State   string   `json:"state"` // for people; the wording may change
	Failure *Failure `json:"failure,omitempty"`
	Unseen  []string `json:"unseen,omitempty"`
}

const waiting = "is waiting for its networks"

// Pod diagnoses a pod that was read from the API server.
func Pod(ctx context.Context, api cluster.Finder, object rest.Object) (*Diagnosis, error) {
	var pod corev1.Pod
	if err := json.Unmarshal(object.Raw, &pod); err != nil {
		return nil, fmt.Errorf("decode pod %s: %w", object.Meta.Name, err)
	}
	d := &Diagnosis{Pod: pod.Namespace + "/" + pod.Name, Node: pod.Spec.NodeName}
	networks := get.ParsePod(object)
	switch {
	case pod.DeletionTimestamp != nil:
		d.State = "is being deleted"
		d.Failure = d.lastFailure(ctx, api, &pod, "FailedKillPod")
	case cluster.Finished(&pod):
		d.State = "has finished"
	case pod.Spec.NodeName == "":
		d.State = "is not scheduled"
		if c := cluster.PodCondition(&pod, corev1.PodScheduled); c.Status == corev1.ConditionFalse {
			d.Failure = notScheduled(&pod, c.Message)
		}
	case !hasSandbox(&pod):
		d.State = waiting
		d.Failure = d.lastFailure(ctx, api, &pod, sandboxReasons()...)
		d.checkNode(ctx, api, len(networks.Networks)+len(pod.Spec.ResourceClaims) > 0)
	case pod.Spec.HostNetwork || networks.Complete || strings.TrimSpace(pod.Annotations[plan.NetworksAnnotation]) == "":
		d.State = "has all the networks it requests"
	default:
		d.State = "has started without some of its networks"
		d.Failure = cmp.Or(d.lastFailure(ctx, api, &pod, "HotPlugDisabled", "NetworksNotAttached", "NoNetworkFound", "InvalidNetworks", "FailedAddInterface", "AddressPoolFull"), &Failure{
			Cause: NotAttached, Message: networks.Problem,
			Remedy: "recreate the pod; it may have started before Weft was active on the node, or its annotation was changed later",
		})
		d.checkNode(ctx, api, true)
	}
	return d, nil
}

// sandboxReasons are the reasons of the kubelet's and Weft's events for a pod that cannot start.
func sandboxReasons() []string {
	return []string{
		"FailedCreatePodSandBox", "FailedPrepareDynamicResources", "NetworkNotReady",
		"PrepareFailed", "NoNetworkFound", "InvalidNetworks", "FailedAddInterface", "AddressPoolFull",
	}
}

// SandboxFailure returns the last failure in the events of a pod that has no sandbox, or nil.
func SandboxFailure(ctx context.Context, api cluster.Finder, pod *corev1.Pod) *Failure {
	if hasSandbox(pod) {
		return nil
	}
	return (&Diagnosis{State: waiting}).lastFailure(ctx, api, pod, sandboxReasons()...)
}

func hasSandbox(pod *corev1.Pod) bool {
	if c := cluster.PodCondition(pod, corev1.PodReadyToStartContainers); c.Status != "" {
		return c.Status == corev1.ConditionTrue
	}
	return pod.Status.Phase == corev1.PodRunning || pod.Status.PodIP != ""
}

// lastFailure classifies the pod's newest event with one of the given reasons.
func (d *Diagnosis) lastFailure(ctx context.Context, api cluster.Finder, pod *corev1.Pod, reasons ...string) *Failure {
	// The UID excludes the events of an earlier pod with the same name. The kubelet
	// reports on a static pod under the UID in the mirror annotation.
	uid := cmp.Or(pod.Annotations[corev1.MirrorPodAnnotationKey], string(pod.UID))
	events, err := cluster.List[corev1.Event](ctx, api, rest.Query{Resource: rest.Events(), Namespace: pod.Namespace, Fields: "involvedObject.uid=" + uid})
	if err != nil {
		d.Unseen = append(d.Unseen, "the pod's events: "+err.Error())
	}
	slices.SortStableFunc(events, func(a, b corev1.Event) int { return eventTime(&a).Compare(eventTime(&b)) })
	var last *Failure
	for _, e := range events {
		switch {
		case d.State == waiting && (e.Reason == "Pulling" || e.Reason == "Pulled"):
			last = nil // the sandbox was created; the pod's status lags during an image pull
		case slices.Contains(reasons, e.Reason):
			f := Classify(e.Reason, e.Message)
			// The kubelet repeats Weft's error under a less specific reason.
			if last == nil || !strings.Contains(f.Message, last.Message) {
				last = f
			}
			last.Time = eventTime(&e)
		}
	}
	return last
}

func eventTime(e *corev1.Event) time.Time {
	if e.Series != nil {
		return e.Series.LastObservedTime.Time
	}
	return cmp.Or(e.LastTimestamp.Time, e.EventTime.Time, e.CreationTimestamp.Time)
}

// checkNode attributes the failure to the node or its agent, unless an event gave a specific cause.
func (d *Diagnosis) checkNode(ctx context.Context, api cluster.Finder, needsAgent bool) {
	if f := d.Failure; f != nil && !slices.Contains([]Cause{Other, ClaimNotPrepared, NotAttached}, f.Cause) {
		return
	}
	nodes, err := cluster.List[corev1.Node](ctx, api, rest.Query{Resource: rest.Nodes(), Fields: "metadata.name=" + d.Node})
	if err != nil {
		d.Unseen = append(d.Unseen, "the node: "+err.Error())
	}
	if len(nodes) == 1 && cluster.NodeProblem(&nodes[0]) != "" {
		d.attribute(NodeNotReady, "the node "+cluster.NodeProblem(&nodes[0]), "weft explain node "+d.Node)
		return
	}
	if !needsAgent {
		return
	}
	agents, err := cluster.Agents(ctx, api)
	if err != nil {
		d.Unseen = append(d.Unseen, "the node's agent: "+err.Error())
		return
	}
	// Weft can run without agents, so having none at all is a cause only if the error says so.
	if len(agents) == 0 && (d.Failure == nil || !strings.Contains(d.Failure.Message, "agent")) {
		return
	}
	if problem, remedy := agents[d.Node].Problem(); problem != "" {
		d.attribute(AgentDown, problem, remedy)
	}
}

func (d *Diagnosis) attribute(cause Cause, message, remedy string) {
	f := &Failure{Cause: cause, Message: message, Remedy: remedy}
	if d.Failure != nil {
		f.Message, f.Time = message+"; last error: "+d.Failure.Message, d.Failure.Time
	}
	d.Failure = f
}

// onNode diagnoses a pod from the recent errors that its node's agent remembers.
// It returns nil if the pod has a working sandbox or no error is known.
func onNode(top *debug.TopAnswer, pod string, sandboxes []debug.Sandbox) *Diagnosis {
	if slices.ContainsFunc(sandboxes, func(s debug.Sandbox) bool { return s.Finished && !s.Dead }) {
		return nil
	}
	for _, fault := range top.Top.Faults { // newest first
		if fault.Pod == pod {
			f := Classify("", fault.Text)
			f.Time = fault.At
			return &Diagnosis{Pod: pod, Node: top.Node, State: waiting, Failure: f}
		}
	}
	return nil
}

// WriteTable prints the diagnosis.
func (d *Diagnosis) WriteTable(w io.Writer) error {
	p := output.Page{W: w}
	p.Line("Pod %s %s.", d.Pod, d.State)
	if f := d.Failure; f != nil {
		rows := [][]string{{"  Node:", output.Dash(d.Node)}, {"  Cause:", string(f.Cause)}, {"  Error:", f.Message}}
		if !f.Time.IsZero() {
			rows = append(rows, []string{"  Last seen:", output.Ago(time.Now(), f.Time)})
		}
		p.Table(append(rows, []string{"  Remedy:", f.Remedy}))
	} else if d.State == waiting {
		p.Line("  No network failure is known. kubectl describe pod shows other causes, such as volumes and images.")
	}
	for _, text := range d.Unseen {
		p.Line("  Not checked: %s", text)
	}
	return p.Err
}
