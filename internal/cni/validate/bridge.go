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
	p, ok := bridgePlugin(nad, rule.BridgeWithoutUplink)
	if !ok || isGateway(p.Settings()) {
		return Bridge{}
	}
	return Bridge{Name: p.Bridge(), Spans: p.Settings().VLAN != 0 || nad.HostLink != "" || facts.IPAM(p.IPAM).ClusterWide}
}

// GatewayBridgeOf returns the bridge on which a NAD gives the node the gateway's address. It returns "" for
// other networks, and for a NAD that suppresses rule.GatewayBridgeWithUplink.
func GatewayBridgeOf(nad plan.NAD) string {
	p, ok := bridgePlugin(nad, rule.GatewayBridgeWithUplink)
	if !ok || !isGateway(p.Settings()) || p.IPAM == "" { // without IPAM, the plugin ignores isGateway
		return ""
	}
	return p.Bridge()
}

// bridgePlugin returns a NAD's first plugin, if that has a valid bridge and the NAD does not suppress id.
func bridgePlugin(nad plan.NAD, id rule.ID) (netconf.Plugin, bool) {
	network, err := netconf.ParseNetwork([]byte(nad.Config), "")
	if err != nil || len(network.Plugins) == 0 || rule.Ignored(nad.IgnoreRules, id) {
		return netconf.Plugin{}, false
	}
	p := network.Plugins[0]
	return p, p.Bridge() != "" && len(p.Bridge()) <= maxLinkName
}

func isGateway(conf netconf.Settings) bool {
	return conf.IsGateway || conf.IsDefaultGateway
}
