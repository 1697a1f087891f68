// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"cmp"
	"net/netip"
	"slices"

	v1 "kubevirt.io/api/core/v1"
)

// KubeVirt's defaults for vmNetworkCIDR and vmIPv6NetworkCIDR.
const defaultMasqueradeV4, defaultMasqueradeV6 = "10.0.2.0/24", "fd10:0:2::/120"

// masqueradeSubnets returns the subnets that exist only inside the launcher pod.
func (m *merger) masqueradeSubnets() []netip.Prefix {
	var subnets []netip.Prefix
	for _, n := range m.Networks {
		masquerades := func(i v1.Interface) bool { return i.Name == n.Name && i.Masquerade != nil }
		if n.Pod == nil || !slices.ContainsFunc(m.Interfaces, masquerades) {
			continue
		}
		for _, cidr := range []string{cmp.Or(n.Pod.VMNetworkCIDR, defaultMasqueradeV4), cmp.Or(n.Pod.VMIPv6NetworkCIDR, defaultMasqueradeV6)} {
			if subnet, err := netip.ParsePrefix(cidr); err == nil {
				subnets = append(subnets, subnet)
			}
		}
	}
	return subnets
}

// inMasqueradeSubnet must not be applied to the pod's own addresses, because a cluster's pod network
// can overlap these subnets.
func (m *merger) inMasqueradeSubnet(ip netip.Addr) bool {
	return slices.ContainsFunc(m.subnets, func(s netip.Prefix) bool { return s.Contains(ip) })
}
