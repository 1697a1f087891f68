// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
)

// addServiceRanges completes a plan's cluster ranges. If the Service ranges are unknown, the pod still
// starts. It gets a warning if it certainly loses its Services.
func (a *Agent) addServiceRanges(ctx context.Context, p *plan.Plan) {
	if p == nil || p.KeepPrimary == nil {
		return
	}
	ranges, err := a.cluster.ServiceRanges(ctx)
	p.KeepPrimary.Ranges = slices.Concat(p.KeepPrimary.Ranges, ranges)
	if len(p.KeepPrimary.Ranges) > 0 || !slices.ContainsFunc(p.Attachments, func(a plan.Attachment) bool { return len(a.Gateways) > 0 }) {
		return
	}
	pod := planner.PodRef{Namespace: p.PodNamespace, Name: p.PodName, UID: p.PodUID}
	text := "default-route also takes the traffic to Services and cluster DNS, because their range is unknown; " +
		"add it to the agent's cni.clusterRoutes and recreate the pod: " + err.Error()
	p.Warnings = append(p.Warnings, cnierr.Warning{Object: pod.String(), Text: text})
	a.source.Emit(pod, planner.Event{Reason: planner.ReasonQuestioned, Message: cnierr.Bound(text, planner.MaxMessage)})
}
