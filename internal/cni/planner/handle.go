// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// Open returns the Source for a configuration. All requests of one ADD must get the same Source.
type Open = func(*netconf.Conf) (Source, error)

func openConf(raw []byte, open Open) (Source, error) {
	conf, _, err := netconf.Parse(raw)
	if err != nil {
		return nil, err
	}
	return open(conf)
}

// timeout returns the time allowed for a request: nearly all that weft-cni waits, leaving enough to deliver an error.
func timeout(req *protocol.Request) time.Duration {
	left := time.Duration(req.TimeoutMS) * time.Millisecond
	if left <= 0 {
		left = netconf.DefaultTimeout
	}
	const forDelivery = 5 * time.Second
	return left - min(forDelivery, left/2)
}

// Handle dispatches one request. report is nil for a planner that cannot write pod status.
func Handle(
	ctx context.Context, req protocol.Request, open Open, report func(context.Context, protocol.ReportRequest, Open) protocol.Response,
) protocol.Response {
	ctx, cancel := context.WithTimeout(ctx, timeout(&req))
	defer cancel()

	switch req.Verb {
	case protocol.VerbReport:
		if report == nil {
			return protocol.Response{Error: protocol.NewError(unsupported("write network-status", "an API server"))}
		}
		return report(ctx, *req.Report, open)
	case protocol.VerbHandover:
		return handOver(ctx, *req.Handover, open)
	case protocol.VerbAllocate:
		results, err := allocate(ctx, *req.Allocate, open)
		if err != nil {
			return protocol.Response{Error: protocol.NewError(err)}
		}
		return protocol.Response{Done: true, Allocated: results}
	case protocol.VerbDecline:
		if err := decline(ctx, *req.Decline, open); err != nil {
			return protocol.Response{Error: protocol.NewError(err)}
		}
		return protocol.Response{Done: true}
	case protocol.VerbPolicy: // an agent that asks for this request has enforced the policies before it calls Handle
		return protocol.Response{Done: true}
	case protocol.VerbMigration:
		return migration(ctx, *req.Migration, open)
	case protocol.VerbApply:
		// Bypass the cache. A stale pod would detach networks that were added since.
		return answerTo(ctx, *req.Apply, open, true)
	}
	return Answer(ctx, *req.Plan, open)
}

// unsupported is the error for a request that weft-cni sends only if the plan asked for it.
func unsupported(action, missing string) *cnierr.Error {
	return cnierr.New(cnierr.Internal, "planner", "", "cannot %s without %s; this is a bug in Weft, please report it", action, missing)
}

// DeviceMover is implemented by a Source that moves DRA devices into the sandbox after the delegates
// ran.
type DeviceMover interface {
	// Prepared returns the interface names of the pod's devices. It fails while they are unknown,
	// because an ADD must not succeed without them.
	Prepared(podUID string) ([]string, error)
	// Handover moves all of the devices or none.
	Handover(ctx context.Context, req protocol.HandoverRequest) error
}

func handOver(ctx context.Context, req protocol.HandoverRequest, open Open) protocol.Response {
	src, err := openConf(req.Conf, open)
	if err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	mover, ok := src.(DeviceMover)
	if !ok {
		return protocol.Response{Error: protocol.NewError(unsupported("move claimed devices", "the network driver"))}
	}
	if err := mover.Handover(ctx, req); err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	return protocol.Response{Done: true}
}
