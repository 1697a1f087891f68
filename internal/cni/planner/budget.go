// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
)

// Budget is implemented by a Source that serves concurrent requests and limits the memory that their
// configurations use.
type Budget interface {
	Source
	// Size returns the size of a NAD's configuration if it is cached, and 0 otherwise.
	Size(ref plan.NADRef) int
	// Hold blocks until bytes of the budget are available; Free returns them. The budget must be at
	// least plan.MaxConfs.
	Hold(ctx context.Context, bytes int) error
	Free(bytes int)
}

// smallPlan is the largest plan that bypasses the budget, so that ordinary pods never wait behind
// large ones. The connection limit bounds their total size.
const smallPlan = 16 << 10

// reserveFor reserves budget for NADs before they are fetched, as far as their size is known.
func (re *request) reserveFor(ctx context.Context, refs []plan.NADRef) error {
	budget, ok := re.src.(Budget)
	if !ok {
		return nil
	}
	size := re.bytes
	for _, ref := range refs {
		size += budget.Size(ref)
	}
	return re.reserve(ctx, size)
}

// reserve rejects a size above plan.MaxConfs and otherwise waits for budget. The plan's final size is
// not known yet, so it takes the maximum: requests that grew their share in steps could deadlock.
func (re *request) reserve(ctx context.Context, size int) error {
	if size > plan.MaxConfs {
		return plan.TooLarge(re.in, size)
	}
	if re.held > 0 || size <= smallPlan {
		return nil
	}
	return re.hold(ctx, plan.MaxConfs)
}

// resize adjusts the reservation to the finished plan. It is held until the response is written.
func (re *request) resize(ctx context.Context, p *plan.Plan) error {
	size := min(max(p.ConfBytes(), re.bytes), plan.MaxConfs)
	switch budget, _ := re.src.(Budget); {
	case re.held > 0:
		budget.Free(re.held - size)
		re.held = size
	case size > smallPlan:
		return re.hold(ctx, size)
	}
	return nil
}

func (re *request) hold(ctx context.Context, size int) error {
	budget, ok := re.src.(Budget)
	if !ok {
		return nil
	}
	if err := budget.Hold(ctx, size); err != nil {
		object := "planner"
		if re.in.Pod != nil {
			object = re.ref().String()
		}
		return &cnierr.Error{
			Code:   cnierr.TryLater,
			Object: object,
			Text:   "timed out waiting for memory: the agent is busy with other pods' large network configurations; the kubelet will retry",
			Err:    err,
		}
	}
	re.held = size
	return nil
}

// free releases the reservation.
func (re *request) free() {
	if budget, ok := re.src.(Budget); ok && re.held > 0 {
		budget.Free(re.held)
	}
	re.held = 0
}
