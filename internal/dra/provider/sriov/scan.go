// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"cmp"
	"slices"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// ethernet is the PCI class of Ethernet controllers, without the programming interface. InfiniBand
// (0x0207) and "other" network controllers (0x0280) are not offered.
const ethernet = 0x0200

// inventory is one scan of sysfs, indexed by PCI address.
type inventory struct {
	functions map[pci.Addr]pci.Function
	vfs       map[pci.Addr][]pci.Function // the Ethernet VFs of each PF
	count     int                         // total number of Ethernet VFs
	links     map[pci.Addr]kernel.Link    // on the host; nil if unknown
	origins   map[pci.Addr]origin
}

func newInventory(functions []pci.Function) inventory {
	inv := inventory{
		functions: make(map[pci.Addr]pci.Function, len(functions)),
		vfs:       map[pci.Addr][]pci.Function{},
	}
	for _, f := range functions {
		inv.functions[f.Addr] = f
		if f.PF != "" && f.Class>>8 == ethernet {
			inv.vfs[f.PF] = append(inv.vfs[f.PF], f)
			inv.count++
		}
	}
	return inv
}

// named finds the PF with a link of that name.
func (inv inventory) named(ifName string) (pci.Function, bool) {
	for _, f := range inv.functions {
		if f.PF == "" && slices.Contains(f.Netdevs, ifName) {
			return f, true
		}
	}
	return pci.Function{}, false
}

// devices returns the VFs that are not held, sorted by address.
func (inv inventory) devices(held map[pci.Addr]bool) []device.Device {
	devices := make([]device.Device, 0, inv.count)
	for pf, vfs := range inv.vfs {
		for _, vf := range vfs {
			if !held[vf.Addr] {
				d := fromFunction(vf, inv.functions[pf])
				d.origin = inv.origins[vf.Addr]
				if inv.links != nil {
					// The PF comes first, so that its state changes the inventory even while the VF is in a pod.
					if err := checkPF(inv.links[pf]); err != nil {
						d.unavailable = err.Error()
					} else if err := checkUsable(vf, inv.links[vf.Addr]); err != nil {
						d.unavailable = err.Error()
					}
				}
				devices = append(devices, d)
			}
		}
	}
	slices.SortFunc(devices, func(a, b device.Device) int { return cmp.Compare(a.(Device).Addr, b.(Device).Addr) })
	return devices
}
