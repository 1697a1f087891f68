// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strings"
)

// CheckVFIO returns an error, with a remedy, if a function cannot be bound to vfio-pci.
func (m *Machine) CheckVFIO(f Function) error {
	if _, err := m.sysfs.Stat("bus/pci/drivers/vfio-pci"); err != nil {
		return errors.New("the vfio-pci module is not loaded; load it on the node and add it to /etc/modules-load.d")
	}
	if f.IOMMUGroup != "" {
		return nil
	}
	mode, err := m.sysfs.ReadFile("module/vfio/parameters/enable_unsafe_noiommu_mode")
	if err != nil || !bytes.HasPrefix(mode, []byte("Y")) {
		return fmt.Errorf("%s has no IOMMU group; enable the IOMMU, for example with intel_iommu=on", f.Addr)
	}
	return nil
}

// Rebind binds a function to a driver, and completes an interrupted Rebind.
// Unbinding from vfio-pci blocks for as long as a process has the device open.
func (m *Machine) Rebind(addr PCIAddr, driver string) error {
	f, err := m.Function(addr)
	if err != nil {
		return err
	}
	override := path.Join(devices, string(addr), "driver_override")
	if f.Driver != driver {
		err = writeAttr(m.sysfs, override, driver)
		if err == nil && f.Driver != "" {
			err = writeAttr(m.sysfs, path.Join("bus/pci/drivers", f.Driver, "unbind"), string(addr))
		}
		if err == nil {
			err = writeAttr(m.sysfs, path.Join("bus/pci/drivers", driver, "bind"), string(addr))
		}
	}
	// The override is needed only while binding. A leftover one would block other drivers.
	return wrap(fmt.Sprintf("bind %s to %s", addr, driver), errors.Join(err, writeAttr(m.sysfs, override, "\n")))
}

func (r *reader) noIOMMU(f Function) bool {
	return strings.Contains(f.Driver, "vfio") && r.text("iommu_group/name") == "vfio-noiommu"
}
