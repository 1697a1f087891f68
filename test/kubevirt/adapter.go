// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package kubevirt shows how to use vmistatus in virt-handler, and tests it against KubeVirt's
// own merge.
//
// To use the adapter, copy this file into KubeVirt and pass a NetStat wherever virt-handler takes
// the one from pkg/network/setup.
package kubevirt

import (
	"strings"

	v1 "kubevirt.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/virt-launcher/virtwrap/api"

	"github.com/weftnet/weft/vmistatus"
)

// NetStat implements virt-handler's netstat interface.
type NetStat struct {
	*vmistatus.NetStat
	// Warn receives each merge warning, for example to log it.
	Warn func(*v1.VirtualMachineInstance, vmistatus.Warning)
}

// UpdateStatus always returns nil. An error would make virt-handler abandon the whole status
// update, including phase and conditions, although the merge has handled the failed source.
func (n NetStat) UpdateStatus(vmi *v1.VirtualMachineInstance, domain *api.Domain) error {
	if domain == nil {
		return nil
	}
	for _, w := range n.Sync(vmi, convert(domain)) {
		n.Warn(vmi, w)
	}
	return nil
}

func convert(domain *api.Domain) *vmistatus.Domain {
	d := &vmistatus.Domain{}
	for _, i := range domain.Spec.Devices.Interfaces {
		nic := vmistatus.NIC{Queues: 1, LinkState: "up"}
		if i.Alias != nil {
			nic.Name = i.Alias.GetName()
		}
		if i.MAC != nil {
			nic.MAC = i.MAC.MAC
		}
		if i.Driver != nil && i.Driver.Queues != nil {
			nic.Queues = int32(*i.Driver.Queues)
		}
		if i.LinkState != nil {
			nic.LinkState = i.LinkState.State
		}
		d.Interfaces = append(d.Interfaces, nic)
	}

	for _, h := range domain.Spec.Devices.HostDevices {
		if h.Alias == nil {
			continue
		}
		if name, ok := strings.CutPrefix(h.Alias.GetName(), "sriov-"); ok {
			d.HostDevices = append(d.HostDevices, vmistatus.HostDevice{Name: name})
		}
	}

	for _, g := range domain.Status.Interfaces {
		d.Guest = append(d.Guest, vmistatus.GuestInterface{Name: g.InterfaceName, MAC: g.Mac, IPs: g.IPs})
	}
	return d
}
