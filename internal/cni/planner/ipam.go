// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/ipam"
)

// IPAMSource is implemented by a Source whose plans may request addresses.
type IPAMSource interface {
	IPAM() plan.IPAMMode
}

// TakeoverGate is implemented by an IPAMSource that may be serving whereabouts networks too.
type TakeoverGate interface {
	// TakenOver is called only for pods on such a network, because it may need the API server.
	TakenOver(ctx context.Context) (bool, error)
}

// Allocator is implemented by a Source that leases addresses.
type Allocator interface {
	// NodeLabels is called only for pods on a network that selects nodes, because it may need the API server.
	NodeLabels(ctx context.Context) (map[string]string, error)
	// Allocate returns one result per request, or an error with a CNI code.
	Allocate(ctx context.Context, req protocol.AllocateRequest) ([]ipam.Result, error)
	// Decline keeps addresses that other hosts use from being allocated again.
	Decline(ctx context.Context, req protocol.DeclineRequest) error
}

// makePlan is plan.Make in the Source's IPAM mode, and for the Source's node if it allocates addresses.
func (re *request) makePlan(ctx context.Context) (plan.Output, error) {
	out, err := re.makeInMode(ctx)
	allocator, allocates := re.src.(Allocator)
	if !out.WantsNodeLabels || !allocates {
		return out, err
	}
	labels, err := allocator.NodeLabels(ctx)
	if err != nil {
		return plan.Output{}, cnierr.New(cnierr.TryLater, re.ref().String(), "", "%w", err)
	}
	re.in.NodeLabels = map[string]string{} // not nil, even if the node has none
	maps.Copy(re.in.NodeLabels, labels)
	return re.makeInMode(ctx)
}

// makeInMode plans a second time if the pod is on a whereabouts network that Weft has taken over.
func (re *request) makeInMode(ctx context.Context) (plan.Output, error) {
	if s, ok := re.src.(IPAMSource); ok && re.in.IPAM == plan.IPAMNoAgent {
		re.in.IPAM = s.IPAM()
	}
	out, err := plan.Make(re.in)
	if err != nil {
		return out, err
	}
	gate, gated := re.src.(TakeoverGate)
	mayTakeOver := gated && re.in.IPAM == plan.IPAMEnabled && re.in.Pod != nil
	if !mayTakeOver || out.Plan == nil || !slices.ContainsFunc(out.Plan.Attachments, usesWhereabouts) {
		return out, nil
	}
	takenOver, err := gate.TakenOver(ctx)
	if err != nil {
		return plan.Output{}, cnierr.New(cnierr.TryLater, re.ref().String(), "", "%w", err)
	}
	if !takenOver {
		return out, nil
	}
	re.in.IPAM = plan.IPAMTakeOver
	return plan.Make(re.in)
}

func usesWhereabouts(a plan.Attachment) bool {
	return slices.ContainsFunc(a.Conf.Plugins, func(p netconf.Plugin) bool { return p.IPAM == ipam.TypeWhereabouts })
}

func allocate(ctx context.Context, req protocol.AllocateRequest, open Open) ([]ipam.Result, error) {
	src, err := openConf(req.Conf, open)
	if err != nil {
		return nil, err
	}
	allocator, ok := src.(Allocator)
	if !ok {
		return nil, unsupported("allocate addresses", "weft-agent")
	}
	return allocator.Allocate(ctx, req)
}

func decline(ctx context.Context, req protocol.DeclineRequest, open Open) error {
	src, err := openConf(req.Conf, open)
	if err != nil {
		return err
	}
	allocator, ok := src.(Allocator)
	if !ok {
		return unsupported("decline addresses", "weft-agent")
	}
	if err := allocator.Decline(ctx, req); err != nil {
		return cnierr.New(cnierr.TryLater, "", "", "%w", err)
	}
	return nil
}
