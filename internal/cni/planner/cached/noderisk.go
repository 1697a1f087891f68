// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"net/netip"

	"github.com/weftnet/weft/internal/cni/plan"
)

// NodeIPs implements planner.NodeSource. It reads the agent's own pod, because the kubelet may not have written the
// status of a new pod yet. If the agent has no pod, any other that runs on the node will do.
func (s *Source) NodeIPs(*plan.Pod) []netip.Addr {
	if own, ok := s.cluster.Pod(s.opts.Agent.Namespace, s.opts.Agent.Name); ok && len(own.HostIPs) > 0 {
		return own.HostIPs
	}
	for _, p := range s.cluster.Pods() {
		if len(p.HostIPs) > 0 && !p.Terminal {
			return p.HostIPs
		}
	}
	return nil
}
