// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// IsMarkerResource reports whether a resource is known to control scheduling only. KubeVirt's
// bridge-marker and ovs-cni's marker add these to a node's capacity without any device.
func IsMarkerResource(name string) bool {
	domain, _, _ := strings.Cut(name, "/")
	return domain == "bridge.network.kubevirt.io" || domain == "ovs-cni.network.kubevirt.io"
}

// needsDevice reports whether the network is certain to fail unless a device is allocated for it.
func needsDevice(n *netconf.Network) bool {
	return slices.ContainsFunc(n.Plugins, func(p netconf.Plugin) bool {
		if p.Type != "sriov" && p.Type != "host-device" {
			return false
		}
		type selector struct{ DeviceID, Device, HWAddr, KernelPath, PCIBusID string }
		var configured selector
		return json.Unmarshal(p.Conf, &configured) == nil && configured == selector{}
	})
}

// appliedWithoutCapability returns a plugin of s that is known to apply a mac or ips request
// although it does not declare the capability, or "". OVN-Kubernetes reads the request from the
// pod; the others read it from CNI_ARGS. The list only suppresses a warning.
func appliedWithoutCapability(s *draft, capability string) string {
	readsMAC := []string{"bridge", "cnv-bridge", "macvlan", "macvtap", "ovs", "sriov", "tap", "tuning", "cnv-tuning"}
	readsIP := []string{"static", "whereabouts"}
	if len(s.request.IPs) == 1 {
		readsIP = append(readsIP, "host-local")
	}
	mac, ips := capability == "mac", capability == "ips"
	for _, p := range s.Conf.Plugins {
		switch {
		case (mac || ips) && p.Type == "ovn-k8s-cni-overlay", mac && slices.Contains(readsMAC, p.Type):
			return p.Type
		case ips && slices.Contains(readsIP, p.IPAM):
			return p.IPAM
		}
	}
	return ""
}
