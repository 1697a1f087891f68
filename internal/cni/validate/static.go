// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"encoding/json"
	"net/netip"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// StaticAddresses returns the addresses that a NAD's spec.config lists for the static IPAM plugin.
func StaticAddresses(config string) (all []netip.Addr) {
	network, _ := netconf.ParseNetwork([]byte(config), "") // an invalid one lists none
	for _, p := range network.Plugins {
		var keys struct{ IPAM ipamConf }
		if p.IPAM != static || json.Unmarshal(p.Conf, &keys) != nil {
			continue
		}
		for _, a := range keys.IPAM.Addresses {
			if prefix, err := netip.ParsePrefix(a.Address); err == nil {
				all = append(all, prefix.Addr())
			}
		}
	}
	return all
}
