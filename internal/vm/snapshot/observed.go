// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"fmt"
	"slices"

	"github.com/weftnet/weft/vmistatus"
)

// LacksSource reports whether neither the pod nor the guest agent says what the interface's address is.
func (i *Interface) LacksSource() bool {
	return !slices.ContainsFunc(i.IPs, vmistatus.IsUsable) && !vmistatus.ContainsInfoSource(i.InfoSource, vmistatus.SourceGuestAgent)
}

// Observe adds the addresses seen on an interface's tap, unless another source outranks them. They
// replace its no-address warning. err says why the tap cannot be read.
func (m *VM) Observe(name string, addresses []string, err error) {
	at := slices.IndexFunc(m.Interfaces, func(i Interface) bool { return i.Name == name })
	if at < 0 || !m.Interfaces[at].LacksSource() {
		return
	}
	i := &m.Interfaces[at]
	i.Observed = addresses
	for n, address := range addresses {
		i.Values = append(i.Values, vmistatus.Value{Field: fmt.Sprintf("observedAddresses[%d]", n), Value: address, Source: "tap", Rule: "no-other-source"})
	}
	m.Warnings = slices.DeleteFunc(m.Warnings, func(w vmistatus.Warning) bool {
		return len(addresses) > 0 && w.Code == vmistatus.NoAddress && w.Interface == name
	})
	if err != nil {
		m.Warnings = append(m.Warnings, vmistatus.Warning{
			Code:      vmistatus.SourceUnreadable,
			Interface: name,
			Text:      clip(fmt.Sprintf("cannot observe the addresses of %s: %v", name, err)),
		})
	}
}

// MarkObserved formats an observed address for people.
func MarkObserved(address string) string { return address + "(observed)" }

// Shown returns the interface's addresses for display, with observed ones first and marked.
func (i *Interface) Shown() []string { return append(convert(i.Observed, MarkObserved), i.IPs...) }
