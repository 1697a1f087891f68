// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package local

import (
	"os"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/rule"
)

// LinkOf returns the name of the link that an attachment's first plugin will use, or "" if it finds none.
func LinkOf(a *plan.Attachment) string {
	if name := a.Conf.Plugins[0].NamedLink(); name != "" {
		return name
	}
	all, _ := All() // nothing is refused in doubt
	return findLink(a, "", all, os.DirFS("/sys")).Name
}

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
	return uplinksOf(host).Miss(need.ID) && !isVFOnVLAN(host.PCI, need.ID)
}

// isVFOnVLAN reports whether a device is a VF whose frames the PF puts into a VLAN.
func isVFOnVLAN(device pci.Addr, vlan int) bool {
	if device == "" {
		return false
	}
	host, err := kernel.Open("/sys")
	if err != nil {
		return false
	}
	defer host.Close()
	return vlanOfVF(host, device) == vlan
}

// vfReader is the part of kernel.Host that finds a VF's settings.
type vfReader interface {
	Function(pci.Addr) (pci.Function, error)
	VF(pf pci.Addr, vf int) (kernel.VF, error)
}

// vlanOfVF returns the VLAN that a device's PF has set for it, or 0 if the node sees none.
func vlanOfVF(host vfReader, device pci.Addr) int {
	function, err := host.Function(device)
	if err != nil || function.PF == "" {
		return 0
	}
	vf, err := host.VF(function.PF, function.VFID)
	if err != nil {
		return 0
	}
	return vf.VLAN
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
