// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// HandOver hands a pod's devices to a sandbox without a record, as the runtime's NRI hook does.
func (a *Agent) HandOver(ctx context.Context, podUID, sandboxID string) error {
	return a.driver.Source(ctx, a.source).Handover(ctx, protocol.HandoverRequest{PodUID: podUID, Sandbox: plan.Sandbox{ContainerID: sandboxID}})
}
