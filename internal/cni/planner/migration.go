// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// migration answers whether a pod still waits for its VM, and passes a warning on to the pod.
func migration(ctx context.Context, req protocol.MigrationRequest, open Open) protocol.Response {
	src, err := openConf(req.Conf, open)
	if err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	re := &request{src: src, in: plan.Input{Sandbox: req.Sandbox}}
	if re.in.Pod, err = re.pod(ctx); err != nil {
		return protocol.Response{Error: protocol.NewError(err)}
	}
	if r, ok := src.(Reporter); ok && re.in.Pod != nil && req.Warning != "" {
		r.Emit(re.ref(), Event{Reason: ReasonQuestioned, Message: cnierr.Bound(req.Warning, MaxMessage)})
	}
	return protocol.Response{Done: true, Migrating: re.in.Pod != nil && re.in.Pod.MigrationTarget}
}
