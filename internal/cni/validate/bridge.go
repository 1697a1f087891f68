// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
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
	var conf pluginConf
	_ = json.Unmarshal(p.Conf, &conf) // a wrong type counts as unset
	if p.Type != "bridge" && p.Type != "cnv-bridge" || conf.IsGateway || conf.IsDefaultGateway || len(conf.Bridge) > maxLinkName {
		return Bridge{}
	}
	return Bridge{
		Name:  cmp.Or(conf.Bridge, "cni0"),
		Spans: conf.VLAN != 0 || nad.HostLink != "" || slices.Contains([]string{ipam.Type, ipam.TypeWhereabouts, "dhcp"}, p.IPAM),
	}
}
