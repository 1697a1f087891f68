// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
)

// NodeLocal reports whether each node has its own copy of a network, with the same addresses: host-local
// allocates them, and nothing in the NAD shows that it connects nodes.
func NodeLocal(nad plan.NAD) bool {
	if nad.HostLink != "" || !strings.Contains(nad.Config, hostLocal) { // spares parsing most NADs
		return false
	}
	network, err := netconf.ParseNetwork([]byte(nad.Config), "")
	if err != nil || len(network.Plugins) == 0 {
		return false
	}
	p := network.Plugins[0]
	return p.IPAM == hostLocal && p.Traits().Reach == facts.MayBeLocal && p.Settings().VLAN == 0
}
