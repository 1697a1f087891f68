// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package local

import "github.com/weftnet/weft/internal/host/kernel"

// ethernetMTU is what the bridge plugin gives a pod by default.
const ethernetMTU = 1500

// NarrowMTU returns the largest MTU of a bridge's ports, if one is an uplink and all are below Ethernet's. Otherwise it
// returns 0. A new port with that MTU takes every frame that another port can send.
func NarrowMTU(name string) (mtu int) {
	bridge, err := kernel.HostLinkByName(name)
	if err != nil || bridge.MTU >= ethernetMTU {
		return 0
	}

	var table kernel.LinkTable
	defer table.Close()
	links, _ := table.Update() // the bridge has no uplink then
	hasUplink := false
	for _, l := range links {
		if l.MasterIndex == bridge.Index {
			mtu = max(mtu, l.MTU)
			hasUplink = hasUplink || l.IsUplink()
		}
	}

	if !hasUplink || mtu >= ethernetMTU {
		return 0
	}
	return mtu
}
