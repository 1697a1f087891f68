// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest

import (
	"fmt"
	"syscall"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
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
func (h *Host) Switchdev(pf pci.Addr) {
	h.change(func() { h.mustFunction(pf).switchdev = true })
}

// vlanError follows mlx5_eswitch_set_vport_vlan, which accepts only VLAN 0 in switchdev mode.
func (f *function) vlanError(change kernel.VFChange) error {
	if f.switchdev && change.VLAN != nil && *change.VLAN != 0 {
		return syscall.EOPNOTSUPP
	}
	return nil
}

// CheckVFIO fakes the kernel.Host method.
func (h *Host) CheckVFIO(f pci.Function) error {
	if f.IOMMUGroup == "" {
		return fmt.Errorf("%s has no IOMMU group", f.Addr)
	}
	return h.call("CheckVFIO")
}

// Rebind fakes the kernel.Host method. Fail and Block see its two steps, "Unbind" and "Bind".
func (h *Host) Rebind(addr pci.Addr, driver string) error {
	f, err := h.Function(addr)
	if err != nil || f.Driver == driver {
		return err
	}
	if err = h.call("Unbind", string(addr)); err == nil && f.Driver != "" {
		err = h.Unbind(addr)
	}
	if err == nil {
		err = h.call("Bind", string(addr), driver)
	}
	if err != nil {
		return err
	}
	return h.Bind(addr, driver)
}

// Unplugged fakes the kernel.Host method.
func (h *Host) Unplugged(parent string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range h.namespaces {
		for _, l := range n.links {
			if l.Parent == parent {
				return false
			}
		}
	}
	return true
}

// MACWasSet fakes the kernel.Host method. It does not model drivers that overwrite PermMAC.
func (h *Host) MACWasSet(name string) bool {
	l, err := h.Link(kernel.Namespace{}, name)
	return err == nil && l.MAC.String() != l.PermMAC.String()
}
