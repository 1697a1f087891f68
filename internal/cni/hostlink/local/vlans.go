// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package local

import (
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/rule"
)

// MissesVLAN reports whether the frames of a pod on a host link would reach another LAN than the VLAN that its network
// needs. It returns false in doubt.
func MissesVLAN(link string, need plan.VLANNeed) bool {
	if need.ID == 0 {
		return false
	}
	host, err := kernel.HostLinkByName(link)
	if err != nil {
		return false // the plugin reports a missing link, or creates a bridge that filters
	}
	if need.Rule == rule.UnusableVLAN && host.FiltersVLANs {
		return false
	}
	return uplinksOf(host).Miss(need.ID)
}

// uplinksOf describes a link, or the uplinks of a bridge. It returns none after an error.
func uplinksOf(host *kernel.HostLink) (u facts.Uplinks) {
	if host.Kind != "bridge" {
		u.Add(host.Kind, 0, host.VLAN)
		return u
	}

	var table kernel.LinkTable
	defer table.Close()
	links, errLinks := table.Update()
	ports, errPorts := table.VLANs()
	if errLinks != nil || errPorts != nil {
		return u
	}
	for _, l := range links {
		if l.MasterIndex == host.Index && l.IsUplink() {
			u.Add(l.Kind, ports[l.Index].PVID, l.VLAN)
		}
	}
	return u
}
