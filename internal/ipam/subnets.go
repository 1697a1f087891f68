// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"encoding/json"
	"net/netip"
	"slices"
)

const typeHostLocal = "host-local"

// Addressing says where the addresses of a network come from.
type Addressing struct {
	// Subnets hold all addresses that the network assigns. Nil means that they are unknown, as with DHCP.
	Subnets []netip.Prefix
	// Type is ipam.type if only one plugin has IPAM and that has subnets, and Static its ipam.addresses.
	Type   string
	Static []netip.Addr
}

// ReadAddressing reads a configuration or conflist whose plugins use Type, TypeWhereabouts or host-local. Unlike
// ParseNetwork it ignores mistakes, because the pods that started before one still run.
func ReadAddressing(network []byte) (a Addressing) {
	type plugin struct{ IPAM keys }
	var top struct {
		plugin

		Plugins []plugin
	}
	_ = json.Unmarshal(network, &top) // a value of the wrong type counts as absent
	plugins := slices.DeleteFunc(append(top.Plugins, top.plugin), func(p plugin) bool { return p.IPAM.Type == "" })
	for _, p := range plugins {
		if !slices.Contains([]string{Type, TypeWhereabouts, typeHostLocal}, p.IPAM.Type) {
			return Addressing{}
		}
		a.Subnets = slices.Concat(a.Subnets, p.IPAM.subnets(), p.IPAM.static())
	}
	if len(plugins) == 1 {
		a.Type = plugins[0].IPAM.Type
		for _, static := range plugins[0].IPAM.static() {
			a.Static = append(a.Static, static.Addr())
		}
	}
	return a
}

// subnets returns the subnets that the ranges name, in the spelling of any plugin.
func (k *keys) subnets() (all []netip.Prefix) {
	var p parser
	for _, e := range append([]*element{{rangeKeys: k.rangeKeys}}, slices.Concat(p.nestedSets(k)...)...) {
		cidr, _, _ := splitRange(e.Range)
		all = append(all, parsePrefix(cidr), parsePrefix(e.Subnet))
	}
	return slices.DeleteFunc(all, func(p netip.Prefix) bool { return !p.IsValid() })
}

func (k *keys) static() (all []netip.Prefix) {
	for _, a := range k.Addresses {
		if prefix := parsePrefix(a.Address); prefix.IsValid() {
			all = append(all, prefix)
		}
	}
	return all
}
