// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// Scope says among which NADs an address must be unique.
type Scope struct {
	// Segment is equal for NADs on one host link and VLAN. It is empty if the NAD shares it with no other.
	Segment string
	space   string // its network_name
}

// ScopeOf returns the Scope of the NAD with this namespace/name.
func ScopeOf(name string, nad plan.NAD) Scope {
	leased := lease.ParseNetwork(name, nad.Config)
	network, _ := netconf.ParseNetwork([]byte(nad.Config), "") // an invalid one has no plugins
	onHostLink := len(network.Plugins) > 0 && network.Plugins[0].Traits().LinkKey != "" && nad.Wire("", nil).Kind != facts.WireInPod
	if !onHostLink && leased.Type != ipam.Type {
		return Scope{}
	}
	return Scope{nad.Segment(), leased.Space}
}

// SharesSpace reports whether two NADs of one Segment must not have the same address. Those that each have their own
// network_name may, because one link name can lead to different segments on different nodes.
func (s Scope) SharesSpace(other Scope) bool {
	return s.space == other.space || s.space == "" || other.space == ""
}
