// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"context"
	"net"
	"slices"

	"github.com/weftnet/weft/internal/cli"
)

// checkFixedMAC refuses a NAD that would give the probe pods the MAC address of a pod or VM. The switch would then send
// its frames to another node. Every network counts, because the copy of a NAD keeps its MAC.
func (c *check) checkFixedMAC(ctx context.Context) error {
	macs := c.fixedMACs()
	if len(macs) == 0 {
		return nil
	}
	list, err := c.addresses()
	if err != nil {
		c.risk("cannot tell whether a pod uses the network's MAC address: %v", err)
		return nil
	}
	local := c.isLocal(ctx)
	for _, a := range slices.Concat(list.Addresses, list.Unconfirmed) {
		if slices.Contains(macs, a.MAC) && (!local || slices.Contains(c.nodeNames(), a.Node)) {
			return cli.Usagef("network %s would give the probe pods the MAC address of %s; check a copy of the NAD without mac", c.Network, a.Holder())
		}
	}
	if list.OneNamespace {
		c.risk("a pod in a namespace that you cannot list may use the network's MAC address; check a copy of the NAD without mac")
	}
	return nil
}

// fixedMACs returns the MAC addresses that the network's configuration gives to every pod.
func (c *check) fixedMACs() (macs []string) {
	for _, p := range c.plugins {
		for _, text := range p.FixedMACs() {
			if mac, err := net.ParseMAC(text); err == nil {
				macs = append(macs, mac.String())
			}
		}
	}
	return macs
}
