// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/facts"
)

// IsMarkerResource reports whether a resource is known to control scheduling only. KubeVirt's
// bridge-marker and ovs-cni's marker add these to a node's capacity without any device.
func IsMarkerResource(name string) bool {
	domain, _, _ := strings.Cut(name, "/")
	return domain == "bridge.network.kubevirt.io" || domain == "ovs-cni.network.kubevirt.io"
}

// needsDevice reports whether the network is certain to fail unless a device is allocated for it.
func needsDevice(n *netconf.Network) bool {
	return slices.ContainsFunc(n.Plugins, func(plugin netconf.Plugin) bool {
		if !plugin.Traits().TakesDevice {
			return false
		}
		type selector struct{ DeviceID, Device, HWAddr, KernelPath, PCIBusID string }
		var configured selector
		return json.Unmarshal(plugin.Conf, &configured) == nil && configured == selector{}
	})
}

// appliedWithoutCapability returns a plugin of d that is known to apply a mac or ips request
// although it does not declare the capability, or "". OVN-Kubernetes reads the request from the
// pod; the others read it from CNI_ARGS. The answer only suppresses a warning.
func appliedWithoutCapability(d *draft, capability string) string {
	mac, ips := capability == "mac", capability == "ips"
	for _, plugin := range d.Conf.Plugins {
		switch {
		case mac && plugin.Traits().ReadsMAC, ips && plugin.Traits().ReadsIPs:
			return plugin.Type
		case ips && facts.IPAM(plugin.IPAM).ReadsIPs:
			return plugin.IPAM
		case ips && plugin.IPAM == "host-local" && len(d.request.IPs) == 1: // it fails on a list
			return plugin.IPAM
		}
	}
	return ""
}
