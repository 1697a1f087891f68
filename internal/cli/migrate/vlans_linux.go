// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"github.com/weftnet/weft/internal/cni/hostlink/local"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/kernel"
)

// onNode is the vlanJudge for the links of this process. A command in a pod without the host's network finds no bridge.
func onNode(bridge string, need plan.VLANNeed) (misses, known bool) {
	_, err := kernel.HostLinkByName(bridge)
	return local.MissesVLAN(bridge, need), err == nil
}
