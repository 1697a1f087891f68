// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package report publishes the outcome of an ADD as the network-status annotation and events.
// weft-planner-kube calls Answer; the agent's package agent/cni/podstatus uses Status.
//
// It is separate from planner so that weft-planner does not link the result types of every CNI
// version.
package report

import (
	"context"
	"fmt"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/results"
)

// Answer writes network-status after a successful ADD, and emits events for either outcome.
func Answer(ctx context.Context, req protocol.ReportRequest, open func(*netconf.Conf) (planner.Source, error)) protocol.Response {
	if err := report(ctx, req, open); err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	return protocol.Response{Done: true}
}

func report(ctx context.Context, req protocol.ReportRequest, open func(*netconf.Conf) (planner.Source, error)) error {
	conf, _, err := netconf.Parse(req.Conf)
	if err != nil {
		return err
	}
	src, err := open(conf)
	if err != nil {
		return err
	}

	reporter, ok := src.(planner.Reporter)
	pod := planner.PodRef{Namespace: req.PodNamespace, Name: req.PodName, UID: req.PodUID}
	switch {
	case !ok:
		return cnierr.New(cnierr.Internal, "configuration "+conf.Name, "", "cannot report pod status without an API server")
	case pod.Name == "" || pod.Namespace == "":
		return cnierr.New(cnierr.Internal, "report", "", "pod name or namespace is missing")
	case req.Error != nil:
		reporter.Emit(pod, planner.ErrorEvent(planner.ReasonFailed, req.Error))
		return nil
	}

	status, err := StatusOf(req.Attachments)
	if err != nil {
		return err
	}
	if err := reporter.Annotate(ctx, pod, plan.StatusAnnotation, status.Merge); err != nil {
		// Without an agent nothing would write the status later, so every pod fails.
		return cnierr.New(cnierr.TryLater, "", "", "cannot write network-status: %w", err)
	}
	for _, e := range append(AddedEvents(req.Attachments), ConflictEvents(req.Attachments)...) {
		reporter.Emit(pod, e)
	}
	return nil
}

// AddedEvents returns an AddedInterface event, in Multus' format, for each attachment whose
// result has an interface or an address.
func AddedEvents(attachments []protocol.ReportAttachment) []planner.Event {
	var events []planner.Event
	for _, a := range attachments {
		result, err := results.Parse(a.Result, a.CNIVersion)
		if err != nil {
			continue
		}
		if len(result.Current.Interfaces) == 0 && len(result.Current.IPs) == 0 {
			continue
		}
		var ips []string
		for _, ip := range result.Current.IPs {
			ips = append(ips, ip.Address.String())
		}
		message := fmt.Sprintf("Add %s %v from %s", a.IfName, ips, a.Network)
		events = append(events, planner.Event{
			Reason:  planner.ReasonAdded,
			Message: cnierr.Bound(message, planner.MaxMessage),
			Detail:  cause.Detail{Network: a.Network, Interface: a.IfName},
		})
	}
	return events
}

// ConflictEvents returns an event for each address that another host answered for.
func ConflictEvents(attachments []protocol.ReportAttachment) (events []planner.Event) {
	const remedy = cause.RemedyExclude
	for _, a := range attachments {
		for _, c := range a.Conflicts {
			events = append(events, planner.Event{
				Reason:  planner.ReasonQuestioned,
				Message: fmt.Sprintf("network %s, interface %s: %v; %s", a.Network, a.IfName, c, remedy),
				Detail:  cause.Detail{Cause: cause.AddressInUse, Network: a.Network, Interface: a.IfName, Address: c.Address.String(), Remedy: remedy},
			})
		}
	}
	return events
}
