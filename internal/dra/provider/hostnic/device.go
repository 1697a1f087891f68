// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package hostnic

import (
	"path"

	"k8s.io/dynamic-resource-allocation/deviceattribute"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/permit"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// Device is a host interface. The exported field names are the stored JSON keys.
type Device struct {
	IfName string
	Parent string // see kernel.Link
	// PermMAC is the permanent MAC address, which identifies the NIC. It is empty if the NIC has none, shares
	// it with another or has a driver that overwrites it; Parent then identifies the NIC.
	PermMAC string `json:",omitempty"`
	// The remaining fields are empty unless the interface sits directly on a PCI function.
	Addr     pci.Addr
	Driver   string
	Vendor   string
	DeviceID string
	device.Topology
}

var _ device.OnFunction = Device{}

// is reports whether a link belongs to the NIC. Linux numbers virtio devices in the order in which it
// finds them, so after a hot-plug or reboot another NIC can have the same Parent.
func (d Device) is(link kernel.Link) bool {
	if d.PermMAC == "" {
		return link.Parent == d.Parent
	}
	return link.PermMAC.String() == d.PermMAC && path.Dir(link.Parent) == path.Dir(d.Parent) // on Azure, a VF on another bus shares it
}

// Name is nic-<interface>.
func (d Device) Name() string { return "nic-" + device.Label(d.IfName) }

// Function implements device.OnFunction.
func (d Device) Function() pci.Addr { return d.Addr }

// Manager is device.HostNIC.
func (d Device) Manager() device.ManagerType { return device.HostNIC }

// Attributes uses the same names as VFs do.
func (d Device) Attributes() device.Attributes {
	all := device.Attributes{
		"kernelIfName": {StringValue: &d.IfName}, "driver": {StringValue: &d.Driver},
		"vendor": {StringValue: &d.Vendor}, "deviceID": {StringValue: &d.DeviceID},
	}
	if a, err := deviceattribute.GetPCIBusIDAttribute(string(d.Addr)); err == nil {
		all[a.Name] = a.Value
		all[device.AttributeDeviceID] = a.Value
		d.AddTo(all)
	}
	return all
}

// Matches fails every PF or parent filter.
func (d Device) Matches(f *v2alpha1.DeviceFilter) bool {
	return f != nil && len(f.PFNames)+len(f.ParentIfNames) == 0 &&
		device.Passes(f.IfNames, d.IfName) && device.Passes(f.PCIAddrs, string(d.Addr)) && device.Passes(f.Drivers, d.Driver) &&
		device.Passes(f.VendorIDs, d.Vendor) && device.Passes(f.DeviceIDs, d.DeviceID)
}

// Merge returns d, because an interface is discovered either completely or not at all.
func (d Device) Merge(device.Device) device.Device { return d }

// Check implements device.Device.
func (d Device) Check(config v2alpha1.DeviceConfig) error {
	return permit.OnLink(d.IfName, config)
}
