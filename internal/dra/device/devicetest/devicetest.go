// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package devicetest provides a fake device for testing code that accepts any device.
//
// The rules of real device kinds are tested in their managers' packages.
package devicetest

import (
	"errors"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
)

// Device has every property that a filter can match, and the JSON keys of a VF.
type Device struct {
	ID              string             `json:"-"`
	Kind            device.ManagerType `json:"-"`
	Addr            string
	Driver          string
	Vendor          string
	DeviceID        string
	PFName          string
	VFID            int
	KernelIfaceName string
	ParentIfName    string            `json:",omitempty"`
	Attrs           device.Attributes `json:"-"`
	Fault           string            `json:"-"` // error text for Check
}

var _ device.Device = Device{}

// Name returns ID.
func (d Device) Name() string { return d.ID }

// Manager returns Kind.
func (d Device) Manager() device.ManagerType { return d.Kind }

// Attributes returns Attrs.
func (d Device) Attributes() device.Attributes { return d.Attrs }

// Matches reports whether each filter field is empty or contains the device's value.
func (d Device) Matches(f *v2alpha1.DeviceFilter) bool {
	for _, field := range []struct {
		want []string
		have string
	}{
		{f.IfNames, d.KernelIfaceName},
		{f.PFNames, d.PFName},
		{f.ParentIfNames, d.ParentIfName},
		{f.PCIAddrs, d.Addr},
		{f.VendorIDs, d.Vendor},
		{f.DeviceIDs, d.DeviceID},
		{f.Drivers, d.Driver},
	} {
		if len(field.want) > 0 && !slices.Contains(field.want, field.have) {
			return false
		}
	}
	return true
}

// Merge fills in a missing link name.
func (d Device) Merge(prepared device.Device) device.Device {
	if p, ok := prepared.(Device); ok && d.KernelIfaceName == "" {
		d.KernelIfaceName = p.KernelIfaceName
	}
	return d
}

// Check returns Fault as an error.
func (d Device) Check(v2alpha1.DeviceConfig) error {
	if d.Fault != "" {
		return errors.New(d.Fault)
	}
	return nil
}
