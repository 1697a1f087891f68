// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"net/netip"

	"github.com/weftnet/weft/internal/cni/plan"
)

// NodeSource is implemented by a Source that knows the node's addresses.
type NodeSource interface {
	// NodeIPs returns the addresses that the kubelet reports for the pod's node, or none if they are unknown.
	NodeIPs(pod *plan.Pod) []netip.Addr
}

// addNodeIPs completes the risk of each attachment that has one.
func (re *request) addNodeIPs(p *plan.Plan) {
	src, knowsNode := re.src.(NodeSource)
	if !knowsNode || re.in.Pod == nil {
		return
	}
	for i := range p.Attachments {
		if risk := &p.Attachments[i].Node; risk.Change != "" {
			risk.NodeIPs = src.NodeIPs(re.in.Pod)
		}
	}
}
