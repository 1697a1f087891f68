// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"fmt"
	"syscall"

	"github.com/weftnet/weft/internal/host/kernel"
)

// macError is a VF driver's response when its PF rejects a MAC address, as in Linux's
// iavf_set_mac, ixgbevf_set_mac and igbvf_set_mac.
func (f *function) macError() error {
	switch f.Driver {
	case "iavf":
		return syscall.EACCES
	case "ixgbevf":
		return syscall.EPERM
	}
	return syscall.EADDRNOTAVAIL
}

// Switchdev puts a PF in switchdev mode.
func (m *Machine) Switchdev(pf kernel.PCIAddr) {
	m.change(func() { m.mustFunction(pf).switchdev = true })
}

// vlanError follows mlx5_eswitch_set_vport_vlan, which accepts only VLAN 0 in switchdev mode.
func (f *function) vlanError(change kernel.VFChange) error {
	if f.switchdev && change.VLAN != nil && *change.VLAN != 0 {
		return syscall.EOPNOTSUPP
	}
	return nil
}

// CheckVFIO fakes the kernel.Machine method.
func (m *Machine) CheckVFIO(f kernel.Function) error {
	if f.IOMMUGroup == "" {
		return fmt.Errorf("%s has no IOMMU group", f.Addr)
	}
	return m.call("CheckVFIO")
}

// Rebind fakes the kernel.Machine method. Fail and Block see its two steps, "Unbind" and "Bind".
func (m *Machine) Rebind(addr kernel.PCIAddr, driver string) error {
	f, err := m.Function(addr)
	if err != nil || f.Driver == driver {
		return err
	}
	if err = m.call("Unbind", string(addr)); err == nil && f.Driver != "" {
		err = m.Unbind(addr)
	}
	if err == nil {
		err = m.call("Bind", string(addr), driver)
	}
	if err != nil {
		return err
	}
	return m.Bind(addr, driver)
}

// Unplugged fakes the kernel.Machine method.
func (m *Machine) Unplugged(parent string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.namespaces {
		for _, l := range n.links {
			if l.Parent == parent {
				return false
			}
		}
	}
	return true
}

// MACWasSet fakes the kernel.Machine method. It does not model drivers that overwrite PermMAC.
func (m *Machine) MACWasSet(name string) bool {
	l, err := m.Link(kernel.Namespace{}, name)
	return err == nil && l.MAC.String() != l.PermMAC.String()
}
