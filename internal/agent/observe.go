// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/agent/metrics"
	"github.com/weftnet/weft/internal/cni/devices/podresources"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// metricSources returns the callbacks that a scrape reads.
func (a *Agent) metricSources() metrics.Sources {
	return metrics.Sources{
		CacheAge: func() (time.Duration, bool) {
			last := a.cluster.LastContact()
			return time.Since(last), !last.IsZero()
		},
		Records:      func() map[string]int { return a.records.Counts().ByState() },
		Reconcile:    a.podStatus.Lag,
		StatusWrites: a.podStatus.Writes,
		Orphans:      a.applier.CleanupCounts,
		Plugs:        a.applier.HotPlugCounts,
		Unattached:   a.applier.UnattachedPods,
		Lost:         a.links.Counts,
		APIRequests:  a.cluster.Requests,
		CNIDisabled:  !a.cfg.CNI.Enabled,
		Published:    func() bool { return a.publisher.Status().Published },
		Restored:     func() uint64 { return a.publisher.Status().Restored },
		Ready: func() bool {
			ready, _ := a.ready.Ready()
			return ready
		},
	}
}

func (a *Agent) observeKubelet(method podresources.Method, outcome podresources.Outcome, took time.Duration) {
	a.metrics.DeviceLookup(string(method), string(outcome), took)
}

// observeTiming records the duration of a CNI call.
func (a *Agent) observeTiming(t recordwatch.Timing) {
	a.metrics.Call(t.Verb, t.Plugin, t.Duration, t.Failed)
	name := t.Verb
	if t.Plugin == "" {
		a.metrics.SlotWait(t.Waited)
	} else {
		name += " " + t.Plugin
	}
	a.recent.Call(name, t.Duration, t.Failed)
}

// observeRequest records a planner request for weft top, and counts the ADD failures that it reports.
func (a *Agent) observeRequest(req *protocol.Request, failed *protocol.Error, took time.Duration) {
	a.recent.Call("planner "+req.Verb, took, failed != nil)
	part := req.Verb
	if failed == nil && req.Report != nil && req.Report.Error != nil {
		part, failed = "ADD", req.Report.Error
		a.metrics.AttachFailed()
	}
	if failed != nil {
		a.recent.Fail(part, podOf(req), failed.Msg, failed.Detail)
	}
}

// podOf returns the namespace/name of a request's pod, or "".
func podOf(req *protocol.Request) string {
	var namespace, name string
	asked := cmp.Or(req.Plan, req.Apply)
	switch {
	case asked != nil:
		namespace, name = asked.Sandbox.Pod().Namespace, asked.Sandbox.Pod().Name
	case req.Handover != nil:
		namespace, name = req.Handover.PodNamespace, req.Handover.PodName
	case req.Allocate != nil:
		namespace, name = req.Allocate.PodNamespace, req.Allocate.PodName
	case req.Report != nil:
		namespace, name = req.Report.PodNamespace, req.Report.PodName
	}
	if name == "" {
		return ""
	}
	return namespace + "/" + name
}
