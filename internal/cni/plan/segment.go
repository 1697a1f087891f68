// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"cmp"
	"fmt"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/facts"
)

// Wire returns the host link and VLAN that the NAD uses on a node. selected is the link that its host-link
// annotation selects there. It and stack are empty if they are unknown.
func (n NAD) Wire(selected string, stack facts.Stack) facts.Wire {
	network, _ := netconf.ParseNetwork([]byte(n.Config), "") // the wire of an invalid one is unknown
	wire := network.Wire()
	switch {
	case n.HostLink == "":
	case selected == "":
		wire = facts.Wire{Kind: facts.WireSelected, Link: n.HostLink, VLAN: wire.VLAN}
	default:
		wire = facts.Wire{Link: selected, VLAN: wire.VLAN}
	}
	return stack.Base(wire)
}

// Segment is equal for NADs that are on one layer 2 segment on every node: it has the host link or device pool,
// and the VLAN. If the NAD names neither, only its copies are known to share its segment, whatever their ipam.
func (n NAD) Segment() string {
	wire := n.Wire("", nil)
	name := cmp.Or(wire.Link, n.ResourceName)
	if name == "" {
		name = n.withoutIPAM()
	}
	return fmt.Sprint(name, " ", wire.VLAN)
}

func (n NAD) withoutIPAM() string {
	if network, err := netconf.ParseNetwork([]byte(n.Config), ""); err == nil && len(network.Plugins) > 0 {
		if plugin, err := netconf.ParseObject(network.Plugins[0].Conf); err == nil {
			plugin.Delete("ipam")
			return network.Name + string(plugin.Bytes())
		}
	}
	return n.Config
}
