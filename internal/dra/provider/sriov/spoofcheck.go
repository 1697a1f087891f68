// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// checkedMAC returns the MAC from which the workload will send, if the PF must be told it for spoofchk, or "".
func (m *Manager) checkedMAC(config v2alpha1.DeviceConfig, s saved) string {
	if config.SpoofCheck != v2alpha1.On || config.MAC != "" {
		return ""
	}
	pf, _ := m.conf.Kernel.Function(s.PF) // without the PF, Setup fails
	switch {
	case !device.SpoofCheckNeedsMAC(pf.Driver), s.Link != nil && len(s.Link.MAC) != 6: // InfiniBand has longer addresses
		return ""
	case s.Link != nil && config.Driver == "":
		return s.Link.MAC.String()
	case isSet(s.VF.MAC): // a guest reads its MAC from the PF
		return s.VF.MAC.String()
	}
	return device.RandomMAC().String()
}

// withCheckedMAC returns the parameters as the PF gets them.
func (s saved) withCheckedMAC(config v2alpha1.DeviceConfig) v2alpha1.DeviceConfig {
	config.MAC = cmp.Or(config.MAC, s.CheckedMAC)
	return config
}

// restoreCheckedMAC replaces the random MAC of a recreated VF's link, whose frames the PF would drop.
func (m *Manager) restoreCheckedMAC(f pci.Function, s saved) error {
	if s.Link == nil || s.CheckedMAC != s.Link.MAC.String() {
		return nil
	}
	link, err := m.conf.Kernel.LinkOf(kernel.Namespace{}, f.Addr)
	if err == nil && link.MAC.String() != s.CheckedMAC {
		err = device.Restore(m.conf.Kernel, link, *s.Link, m.conf.Log)
	}
	if err != nil && !errors.Is(err, kernel.ErrNoLink) { // a link in a pod is not new
		return fmt.Errorf("restore the MAC of VF %s: %w", f.Addr, err)
	}
	return nil
}

func isSet(mac net.HardwareAddr) bool {
	return slices.ContainsFunc(mac, func(b byte) bool { return b != 0 })
}
