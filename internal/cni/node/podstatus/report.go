// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"context"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/report"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/host/journal"
)

// Report answers a report: of a failed ADD by an event on the pod, of any other by having
// the pod's status written, for which it waits a while.
func (r *Reconciler) Report(ctx context.Context, req protocol.ReportRequest) protocol.Response {
	pod := planner.PodRef{Namespace: req.PodNamespace, Name: req.PodName, UID: req.PodUID}
	switch {
	case pod.Name == "" || pod.Namespace == "":
		return protocol.Response{Error: protocol.NewError(cnierr.New(cnierr.Internal, "report", "", "pod name or namespace is missing"))}
	case req.Error != nil:
		r.pods.Emit(pod, planner.Event{Reason: planner.ReasonFailed, Message: planner.Message(req.Error)})
		return protocol.Response{Done: true}
	}
	// Read the record now, because the watch may lag.
	key := journal.Key(req.Sandbox.ContainerID + "-" + req.Sandbox.IfName)
	s, err := r.refresh(ctx, key)
	if err != nil || s == nil || s.PodUID != pod.UID || pod.UID == "" || !s.AllAttached() {
		return r.writeOnce(ctx, pod, req, err)
	}
	w := r.addWaiter(s)
	defer r.removeWaiter(s.PodUID, w)
	r.queue.add(s.PodUID, true)
	timeout := time.NewTimer(r.opts.StatusTimeout)
	defer timeout.Stop()
	select {
	case <-w.done:
	case <-timeout.C:
		r.log.Debug("network-status is left to be written later", "pod", pod.Namespace+"/"+pod.Name)
	case <-ctx.Done():
	}
	return protocol.Response{Done: true}
}

func (r *Reconciler) refresh(ctx context.Context, key journal.Key) (*recordwatch.Sandbox, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return r.records.Refresh(ctx, key)
}

// writeOnce writes the status of an ADD whose record the agent cannot read, because of another
// stateDir or a newer format. No retry is possible, so a failed write fails the ADD.
func (r *Reconciler) writeOnce(ctx context.Context, pod planner.PodRef, req protocol.ReportRequest, why error) protocol.Response {
	r.log.Warn("cannot read the pod's attachment record; network-status is written once and not maintained",
		"pod", pod.Namespace+"/"+pod.Name, "container_id", req.Sandbox.ContainerID, "error", why)
	status, err := report.StatusOf(req.Attachments)
	if err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if known, _, ok := r.pods.Status(pod); ok {
		pod = known
	}
	if err := r.pods.Annotate(ctx, pod, plan.StatusAnnotation, status.Merge); err != nil {
		return protocol.Response{Error: protocol.NewError(cnierr.New(cnierr.TryLater, pod.String(), "", "cannot write network-status: %w", err))}
	}
	return protocol.Response{Done: true}
}
