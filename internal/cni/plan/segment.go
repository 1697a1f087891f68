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
	if n.HostLink == "" {
		return stack.Base(wire)
	}
	if selected == "" {
		return stack.Base(facts.Wire{Kind: facts.WireSelected, Link: n.HostLink, VLAN: wire.VLAN})
	}
	return stack.Base(facts.Wire{Link: selected, VLAN: wire.VLAN})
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
	network, err := netconf.ParseNetwork([]byte(n.Config), "")
	if err != nil || len(network.Plugins) == 0 {
		return n.Config
	}
	plugin, err := netconf.ParseObject(network.Plugins[0].Conf)
	if err != nil {
		return n.Config
	}
	plugin.Delete("ipam")
	return network.Name + string(plugin.Bytes())
}
