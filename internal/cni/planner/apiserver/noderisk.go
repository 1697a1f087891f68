// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"encoding/json"
	"net/netip"

	"github.com/weftnet/weft/internal/cni/plan"
)

// NodeIPs implements planner.NodeSource. It knows them only if the kubelet has written the pod's status.
func (s *Source) NodeIPs(ref *plan.Pod) (ips []netip.Addr) {
	var pod struct {
		Status struct{ HostIPs []struct{ IP netip.Addr } }
	}
	o := s.cachedPod(ref.Namespace, ref.Name)
	if o == nil || json.Unmarshal(o.Raw, &pod) != nil {
		return nil
	}
	for _, host := range pod.Status.HostIPs {
		ips = append(ips, host.IP)
	}
	return ips
}
