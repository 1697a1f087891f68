// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/deviceattribute"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/permit"
	"github.com/weftnet/weft/internal/host/pci"
)

var (
	_ device.Conditional = Device{}
	_ device.Grouped     = Device{}
	_ device.OnFunction  = Device{}
)

// Device is a virtual function. The exported field names are the stored JSON keys.
type Device struct {
	Addr            pci.Addr
	Driver          string // "" when none is bound
	Vendor          string
	DeviceID        string
	PFName          string // "" while the PF has no link in the host's network namespace
	VFID            int
	KernelIfaceName string // "" while it has no link in the host's network namespace

	// The remaining fields are not stored.
	pf          pci.Addr
	topology    device.Topology
	iommuGroup  string
	unavailable string
	origin      origin // zero unless a claim has changed the driver
}

// origin is what pool filters saw of a VF before a claim bound it to another driver.
type origin struct{ driver, ifName string }

// fromFunction builds a Device. pf may be the zero value.
func fromFunction(vf, pf pci.Function) Device {
	return Device{
		Addr:            vf.Addr,
		Driver:          vf.Driver,
		Vendor:          vf.Vendor,
		DeviceID:        vf.Device,
		PFName:          first(pf.Netdevs),
		VFID:            vf.VFID,
		KernelIfaceName: first(vf.Netdevs),
		pf:              vf.PF,
		topology:        device.TopologyOf(vf),
		iommuGroup:      vf.IOMMUGroup,
	}
}

func first(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return names[0]
}

// Name is the PCI address as a DNS label.
func (d Device) Name() string { return device.PCILabel(d.Addr) }

// Function implements device.OnFunction.
func (d Device) Function() pci.Addr { return d.Addr }

// Manager is device.SRIOV.
func (d Device) Manager() device.ManagerType { return device.SRIOV }

// Attributes omits values that the API server would reject. Truncating could make two values equal.
func (d Device) Attributes() device.Attributes {
	all := device.Attributes{}
	text := func(name resourceapi.QualifiedName, value string) {
		if len(value) <= resourceapi.DeviceAttributeMaxValueLength && utf8.ValidString(value) {
			all[name] = resourceapi.DeviceAttribute{StringValue: &value}
		}
	}
	text("driver", d.Driver)
	text("vendor", d.Vendor)
	text("deviceID", d.DeviceID)
	text("pfName", d.PFName)
	text("kernelIfName", d.KernelIfaceName)
	text(device.AttributeDeviceID, string(d.Addr))
	// The standard attribute cannot express PCI domains above 16 bits.
	if a, err := deviceattribute.GetPCIBusIDAttribute(string(d.Addr)); err == nil {
		all[a.Name] = a.Value
	}
	all["vfID"] = resourceapi.DeviceAttribute{IntValue: new(int64(d.VFID))}
	if d.pf != "" {
		text("pfPciAddress", string(d.pf))
	}
	d.topology.AddTo(all)
	return all
}

// Matches ignores ParentIfNames, and the changes that a claim has made.
func (d Device) Matches(filter *v2alpha1.DeviceFilter) bool {
	if filter == nil {
		return false
	}
	if d.origin != (origin{}) {
		d.Driver = d.origin.driver
		d.KernelIfaceName = d.origin.ifName
	}
	return device.Passes(filter.IfNames, d.KernelIfaceName) &&
		device.Passes(filter.PFNames, d.PFName) &&
		device.Passes(filter.PCIAddrs, string(d.Addr)) &&
		device.Passes(filter.VendorIDs, d.Vendor) &&
		device.Passes(filter.DeviceIDs, d.DeviceID) &&
		(len(filter.Drivers) == 0 || slices.Contains(filter.Drivers, d.Driver)) // "" matches an unbound VF
}

// Merge fills in link names that are not visible on the host, unless the VF's driver has changed.
func (d Device) Merge(prepared device.Device) device.Device {
	p, ok := prepared.(Device)
	if !ok || p.Addr != d.Addr || p.Driver != d.Driver {
		return d
	}
	if d.KernelIfaceName == "" {
		d.KernelIfaceName = p.KernelIfaceName
	}
	if d.PFName == "" {
		d.PFName = p.PFName
	}
	return d
}

// Group returns the IOMMU group. Only one process can open a VFIO group, so a VFIO device needs the
// whole group.
func (d Device) Group() (name string, whole bool) {
	if d.iommuGroup == "" {
		return "", false
	}
	return "IOMMU group " + d.iommuGroup, isVFIO(d.Driver)
}

// Unavailable implements device.Conditional.
func (d Device) Unavailable() string { return d.unavailable }

// Check rejects drivers that a pod cannot use and link settings for a VF without a link.
func (d Device) Check(config v2alpha1.DeviceConfig) error {
	switch {
	case d.Driver == "":
		return fmt.Errorf("VF %s has no driver; bind it to its network driver or to vfio-pci", d.Addr)
	case isVFIO(d.Driver):
		return permit.OnVFIO("VF "+string(d.Addr), d.Driver, config)
	case device.Linkless(d.Driver):
		return fmt.Errorf("VF %s is bound to unsupported driver %s; bind it to its network driver or to vfio-pci",
			d.Addr, d.Driver)
	}
	return nil
}

// isVFIO recognizes vfio-pci and vendor variants such as mlx5_vfio_pci.
func isVFIO(driver string) bool {
	return strings.HasSuffix(strings.ReplaceAll(driver, "_", "-"), "vfio-pci")
}

// restore decodes a device leniently, because the address alone is enough to release a VF. The address
// is validated because it becomes part of sysfs paths.
func restore(data json.RawMessage) (Device, error) {
	d := Device{topology: device.Topology{NUMANode: -1}}
	var mismatch *json.UnmarshalTypeError
	if err := json.Unmarshal(data, &d); err != nil && !errors.As(err, &mismatch) {
		return Device{}, fmt.Errorf("read VF: %w", err)
	}
	addr, err := pci.ParseAddr(strings.ToLower(string(d.Addr)))
	if err != nil {
		return Device{}, fmt.Errorf("read VF %q: %w", d.Addr, err)
	}
	d.Addr = addr
	return d, nil
}
