// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/rule"
)

// maxLinkName is the length of the longest name that Linux gives a new link.
const maxLinkName = 15

// Bridge is the Linux bridge of a network that may need an uplink.
type Bridge struct {
	Name string // unless the NAD's host-link annotation replaces it
	// Spans is set if the NAD shows that the network is meant to connect nodes: it has cluster-wide IPAM, a
	// VLAN or the host-link annotation.
	Spans bool
}

// BridgeOf returns a NAD's bridge. It returns the zero value for other networks, for a bridge that the
// node routes or cannot create, and for a NAD that suppresses rule.BridgeWithoutUplink.
func BridgeOf(nad plan.NAD) Bridge {
	network, err := netconf.ParseNetwork([]byte(nad.Config), "")
	if err != nil || len(network.Plugins) == 0 || rule.Ignored(nad.IgnoreRules, rule.BridgeWithoutUplink) {
		return Bridge{}
	}
	p := network.Plugins[0]
	conf := p.Settings()
	if p.Bridge() == "" || conf.IsGateway || conf.IsDefaultGateway || len(conf.Bridge) > maxLinkName {
		return Bridge{}
	}
	return Bridge{Name: p.Bridge(), Spans: conf.VLAN != 0 || nad.HostLink != "" || facts.IPAM(p.IPAM).ClusterWide}
}
