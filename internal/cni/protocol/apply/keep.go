// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apply

import (
	"fmt"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
)

// HasPCIDevice reports whether an attachment's device ID is a PCI address. A resource name would
// not show that, because bridge and macvtap networks have one too.
func HasPCIDevice(a *plan.Attachment) bool {
	var domain, bus, device, function uint32
	_, err := fmt.Sscanf(a.DeviceID+"\n", "%x:%2x:%2x.%1o\n", &domain, &bus, &device, &function)
	return err == nil
}

// KeepPCI adds the sandbox's PCI attachments that p omits to p, so that Difference keeps them. It
// fails if p gives the interface name or the device of one to another network.
func KeepPCI(s *record.Sandbox, p *plan.Plan) error {
	for i := range s.Attachments {
		a := &s.Attachments[i]
		if !a.Selected || !a.Done || a.Undone || !HasPCIDevice(&a.Attachment) {
			continue
		}
		planned := false
		for j := range p.Attachments {
			switch want := &p.Attachments[j]; {
			case want.Network == a.Network && want.Asked == a.Asked && want.IfName == a.IfName:
				planned = true
			case want.IfName == a.IfName || want.DeviceID == a.DeviceID:
				return cnierr.New(cnierr.Config, "network "+want.Network, "",
					"needs interface %s or PCI device %s, which the running VM keeps for network %s; restart or migrate the VM", a.IfName, a.DeviceID, a.Network)
			}
		}
		if !planned {
			p.Attachments = append(p.Attachments, a.Attachment)
		}
	}
	return nil
}
