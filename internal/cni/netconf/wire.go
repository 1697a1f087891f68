// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"cmp"

	"github.com/weftnet/weft/internal/facts"
)

// Wire returns the host link and VLAN of the network's first plugin.
func (n Network) Wire() facts.Wire {
	if len(n.Plugins) == 0 {
		return facts.Wire{}
	}
	return n.Plugins[0].Wire()
}

// Wire returns the host link and VLAN to which the plugin connects a pod. Keys that the plugin ignores do not
// count, such as the master of a bridge or the vlan of a macvlan.
func (p Plugin) Wire() facts.Wire {
	conf := p.Settings()
	traits := p.Traits()
	switch {
	case traits.LinkKey == facts.BridgeKey:
		return facts.Wire{Link: cmp.Or(conf.Bridge, facts.DefaultBridge), VLAN: facts.BridgeVLAN(conf.VLAN)}
	case traits.Name == "ptp":
		return facts.Wire{Kind: facts.WireRouted}
	case traits.Name == "host-device": // the link leaves the node, and gets no tag
		return facts.Wire{}
	case traits.LinkKey == "" && traits.Creates != "": // a link that exists only in the pod
		return facts.Wire{}
	}
	w := facts.Wire{Link: conf.Master}
	switch {
	case traits.Name == "vlan":
		w.VLAN = conf.VLANID
	case !traits.Stacked: // other plugins, such as ovs and sriov, are assumed to read the keys that they are given
		w = facts.Wire{Link: cmp.Or(conf.Master, conf.Bridge), VLAN: cmp.Or(conf.VLAN, conf.VLANID)}
	}
	switch {
	case conf.LinkInContainer:
		w.Kind = facts.WireInPod
	case traits.LinkKey == facts.MasterKey && w.Link == "":
		w.Kind = facts.WireDefault
	}
	return w
}
