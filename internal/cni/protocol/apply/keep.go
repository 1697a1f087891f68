// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apply

import (
	"fmt"
	"slices"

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

// KeepForGuest edits the plan of a launcher, so that Difference keeps the attachments that the guest still
// uses. KubeVirt applies an interface's new network, and the removal of a PCI device, only in the next pod.
// It fails if p gives a kept PCI device to another interface.
func KeepForGuest(s *record.Sandbox, p *plan.Plan) error {
	var devices []*plan.Attachment
	for i := range s.Attachments {
		if a := &s.Attachments[i]; a.Selected && a.Done && !a.Undone {
			keep(&a.Attachment, p)
			if HasPCIDevice(&a.Attachment) {
				devices = append(devices, &a.Attachment)
			}
		}
	}
	for _, a := range devices {
		if err := checkKept(s, a, p); err != nil {
			return err
		}
	}
	return nil
}

// keep puts a in place of another network that asks for its interface, or adds it if it has a PCI device.
func keep(a *plan.Attachment, p *plan.Plan) {
	same := func(want plan.Attachment) bool {
		return want.Network == a.Network && want.Asked == a.Asked && want.IfName == a.IfName
	}
	switch i := slices.IndexFunc(p.Attachments, func(want plan.Attachment) bool { return want.Asked == a.IfName }); {
	case slices.ContainsFunc(p.Attachments, same):
	case i >= 0:
		p.Attachments[i] = *a
	case HasPCIDevice(a):
		p.Attachments = append(p.Attachments, *a)
	}
}

// checkKept returns an error if a new attachment of p has the interface name or the device of kept.
func checkKept(s *record.Sandbox, kept *plan.Attachment, p *plan.Plan) error {
	for i := range p.Attachments {
		if want := &p.Attachments[i]; want.Selected && indexOf(s, want) < 0 && (want.IfName == kept.IfName || want.DeviceID == kept.DeviceID) {
			return cnierr.New(cnierr.Config, "network "+want.Network, "",
				"needs interface %s or PCI device %s, which the running VM keeps for network %s; restart or migrate the VM",
				kept.IfName, kept.DeviceID, kept.Network)
		}
	}
	return nil
}
