// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rdma

import (
	"cmp"

	"k8s.io/dynamic-resource-allocation/deviceattribute"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/permit"
	"github.com/weftnet/weft/internal/host/pci"
)

// Device is an RDMA device. The exported field names are the stored JSON keys.
type Device struct {
	RDMAName  string
	Software  bool `json:",omitempty"` // see pci.RDMAInfo
	LinkLayer string
	IfName    string // empty without a link on the host
	// The next fields are empty without a PCI function.
	Addr     pci.Addr
	PFName   string `json:",omitempty"`
	Driver   string
	Vendor   string
	DeviceID string
	device.Topology

	// The remaining fields are not stored.
	portState, verbs string
	cm               bool
	unavailable      string
}

var (
	_ device.Conditional = Device{}
	_ device.OnFunction  = Device{}
)

// Name uses the PCI address if possible, because the kernel numbers devices in the order of their arrival.
func (d Device) Name() string {
	if d.Software {
		return "rdma-" + device.Label(d.RDMAName)
	}
	return "rdma-" + device.PCILabel(d.Addr)
}

// Manager is device.RDMA.
func (d Device) Manager() device.ManagerType { return device.RDMA }

// Function implements device.OnFunction.
func (d Device) Function() pci.Addr { return d.Addr }

// Attributes omits device.AttributeDeviceID, with which a NAD's plugin would take the function's link.
func (d Device) Attributes() device.Attributes {
	all := device.Attributes{
		"rdmaName": {StringValue: &d.RDMAName}, "linkLayer": {StringValue: &d.LinkLayer}, "kernelIfName": {StringValue: &d.IfName},
		"driver": {StringValue: &d.Driver}, "vendor": {StringValue: &d.Vendor}, "deviceID": {StringValue: &d.DeviceID},
		device.AttributePortState: {StringValue: new(d.state())},
	}
	if a, err := deviceattribute.GetPCIBusIDAttribute(string(d.Addr)); err == nil {
		all[a.Name] = a.Value
	}
	d.AddTo(all)
	return all
}

// state is never empty, so that a selector also works while a claimed device is missing.
func (d Device) state() string { return cmp.Or(d.portState, "UNKNOWN") }

// Matches fails every parent filter.
func (d Device) Matches(f *v2alpha1.DeviceFilter) bool {
	return f != nil && len(f.ParentIfNames) == 0 && device.Passes(f.PFNames, d.PFName) && device.Passes(f.IfNames, d.IfName) &&
		device.Passes(f.PCIAddrs, string(d.Addr)) && device.Passes(f.Drivers, d.Driver) &&
		device.Passes(f.VendorIDs, d.Vendor) && device.Passes(f.DeviceIDs, d.DeviceID)
}

// Merge returns d, because a claimed device stays visible on the host.
func (d Device) Merge(device.Device) device.Device { return d }

// Unavailable implements device.Conditional.
func (d Device) Unavailable() string { return d.unavailable }

// Check rejects every parameter.
func (d Device) Check(config v2alpha1.DeviceConfig) error {
	return permit.OnRDMA(config)
}
