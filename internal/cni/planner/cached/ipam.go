// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/ipam"
)

// IPAM is the agent's address management.
type IPAM interface {
	planner.TakeoverGate
	NodeLabels(ctx context.Context) (map[string]string, error)
	AllocateSandbox(ctx context.Context, req protocol.AllocateRequest) ([]ipam.Result, error)
	Decline(ctx context.Context, r *ipam.Request, conflicts []ipam.Conflict) error
}

// IPAM implements planner.IPAMSource.
func (s *Source) IPAM() plan.IPAMMode {
	if s.opts.IPAM == nil {
		return plan.IPAMDisabled
	}
	return plan.IPAMEnabled
}

// TakenOver implements planner.TakeoverGate.
func (s *Source) TakenOver(ctx context.Context) (bool, error) {
	if s.opts.IPAM == nil {
		return false, nil
	}
	return s.opts.IPAM.TakenOver(ctx)
}

// NodeLabels implements planner.Allocator.
func (s *Source) NodeLabels(ctx context.Context) (map[string]string, error) {
	if s.opts.IPAM == nil {
		return map[string]string{}, nil // no plan has addresses
	}
	return s.opts.IPAM.NodeLabels(ctx)
}

// Allocate implements planner.Allocator.
func (s *Source) Allocate(ctx context.Context, req protocol.AllocateRequest) ([]ipam.Result, error) {
	if s.opts.IPAM == nil {
		return nil, cnierr.New(cnierr.TryLater, "weft-agent", "ipam.enabled", "was turned off while the pod was starting")
	}
	// A lease must name a pod that the API server knows. For a static pod, that is its mirror pod.
	if p, ok := s.cluster.Pod(req.PodNamespace, req.PodName); ok && (&plan.Pod{UID: p.UID, Annotations: p.Annotations}).Is(req.PodUID) {
		req.PodUID = p.UID
	}
	return s.opts.IPAM.AllocateSandbox(ctx, req)
}

// Decline implements planner.Allocator.
func (s *Source) Decline(ctx context.Context, req protocol.DeclineRequest) error {
	if s.opts.IPAM == nil {
		return nil // the next attempt gets no address at all
	}
	return s.opts.IPAM.Decline(ctx, &req.Request, req.Conflicts)
}
