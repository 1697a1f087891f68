// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/rest"
)

// sandboxReasons are the reasons of the kubelet's and Weft's events for a pod that cannot start.
func sandboxReasons() []string {
	return []string{
		"FailedCreatePodSandBox", "FailedPrepareDynamicResources", "NetworkNotReady",
		"PrepareFailed", planner.ReasonNoNetwork, planner.ReasonInvalid, planner.ReasonFailed, "AddressPoolFull",
	}
}

func (ex *examination) readEvents(ctx context.Context) {
	// The UID excludes the events of an earlier pod with the same name. The kubelet
	// reports on a static pod under the UID in the mirror annotation.
	uid := cmp.Or(ex.pod.Annotations[corev1.MirrorPodAnnotationKey], string(ex.pod.UID))
	var err error
	ex.events, err = cluster.List[corev1.Event](ctx, ex.api, rest.Query{Resource: rest.Events(), Namespace: ex.pod.Namespace, Fields: "involvedObject.uid=" + uid})
	if err != nil {
		ex.skip("the pod's events", err)
	}
	slices.SortStableFunc(ex.events, func(a, b corev1.Event) int { return eventTime(&a).Compare(eventTime(&b)) })
}

// lastFailure classifies the pod's newest event with one of the given reasons.
func (ex *examination) lastFailure(reasons ...string) *Failure {
	var last *Failure
	for _, e := range ex.events {
		switch {
		case ex.State == waiting && (e.Reason == "Pulling" || e.Reason == "Pulled"):
			last = nil // the sandbox was created; the pod's status lags during an image pull
		case slices.Contains(reasons, e.Reason):
			f := Classify(e.Reason, e.Message)
			// The kubelet repeats Weft's error under a less specific reason, which may sort first.
			if last == nil || last.Cause == Other || !strings.Contains(f.Message, last.Message) {
				last = f
			}
			last.Time = eventTime(&e)
		}
	}
	return last
}

// lastEvent returns the newest event that has one of the reasons and contains text, or the zero value.
func (ex *examination) lastEvent(text string, reasons ...string) *corev1.Event {
	for i, e := range slices.Backward(ex.events) {
		if slices.Contains(reasons, e.Reason) && strings.Contains(e.Message, text) {
			return &ex.events[i]
		}
	}
	return &corev1.Event{}
}

func eventTime(e *corev1.Event) time.Time {
	if e.Series != nil {
		return e.Series.LastObservedTime.Time
	}
	return cmp.Or(e.LastTimestamp.Time, e.EventTime.Time, e.CreationTimestamp.Time)
}

// linkFailure returns the current fault of an interface's master or bridge, or nil. The agent repeats
// the event once per window, so an older one has ended while the agent was not running. Earlier agents
// end the fault of a bridge without an uplink with ReasonNoUplink.
func (ex *examination) linkFailure(network, ifName string) *Failure {
	const slack = 2 * time.Minute // for delays and clocks that differ
	e := ex.lastEvent("network "+network+", interface "+ifName+": ", planner.ReasonLinkDown, planner.ReasonNoUplink, planner.ReasonLinkUp)
	if e.Reason != planner.ReasonLinkDown || time.Since(eventTime(e)) > rest.EventWindow+slack {
		return nil
	}
	f := linkFailure(HostLinkDown, e.Message)
	f.Time = eventTime(e)
	return f
}

// LinkFailure returns the fault that a pod's events report for the host link of one interface, or nil.
func LinkFailure(ctx context.Context, api cluster.Finder, pod *corev1.Pod, network, ifName string) *Failure {
	ex := &examination{Diagnosis: &Diagnosis{}, api: api, pod: pod}
	ex.readEvents(ctx)
	return ex.linkFailure(network, ifName)
}
