// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/vmistatus"
)

// addFromPod fills gaps in the pod interface cache from network-status, because only virt-handler
// writes that cache. It ignores a malformed annotation, which Merge already warns about.
func addFromPod(in vmistatus.Input, vmi *v1.VirtualMachineInstance, status string) {
	listed, err := vmistatus.ParseNetworkStatus(status)
	if err != nil {
		return
	}
	for name, p := range vmistatus.ResolvePodNetworks(vmi, listed) {
		if _, ok := in.PodCache[name]; !ok && len(p.IPs) > 0 {
			in.PodCache[name] = vmistatus.PodRead{PodIP: p.IPs[0], PodIPs: p.IPs}
		}
	}
}
