// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package leases

import (
	"context"
	"errors"
	"net/netip"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// Allocator is the part of *lease.Allocator that Allocate uses.
type Allocator interface {
	Allocate(ctx context.Context, owner lease.Owner, requests []ipam.Request) ([]ipam.Result, error)
}

// Allocate answers weft-cni's allocate request. Its errors have CNI codes.
func (r Records) Allocate(ctx context.Context, a Allocator, req protocol.AllocateRequest) ([]ipam.Result, error) {
	owner := lease.Owner{
		Record: RecordName(journal.Key(req.Record)), Container: req.Sandbox.ContainerID,
		Pod: lease.Reference{Namespace: req.PodNamespace, Name: req.PodName, UID: req.PodUID},
	}
	if err := r.checkRecorded(owner, req.Requests); err != nil {
		return nil, err
	}
	results, err := a.Allocate(ctx, owner, req.Requests)
	switch {
	case errors.Is(err, lease.ErrInvalid):
		return nil, cnierr.New(cnierr.Config, "", "", "%w", err)
	case err != nil:
		return nil, cnierr.New(cnierr.TryLater, "", "", "%w", err)
	}
	return results, nil
}

// checkRecorded refuses tokens that are not in this state directory, because their leases would be
// released while the pod uses them. One token stands for all: they were written together.
func (r Records) checkRecorded(owner lease.Owner, requests []ipam.Request) error {
	if len(requests) == 0 || len(requests[0].Tokens) == 0 {
		return cnierr.New(cnierr.Internal, "allocate request", "tokens", "is empty")
	}
	state, err := r.Check(lease.Holder{Record: owner.Record, Token: requests[0].Tokens[0]}, netip.Addr{})
	switch {
	case err != nil:
		return cnierr.New(cnierr.TryLater, "record "+owner.Record, "", "%w", err)
	case state != ipam.TokenLive:
		return cnierr.New(cnierr.TryLater, "record "+owner.Record, "",
			"has no pending address request in %s; check that weft-cni and the agent use the same stateDir", r.StateDir)
	}
	return nil
}
