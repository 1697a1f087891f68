// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dummy

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/permit"
)

// maxName is the kernel's limit for the name of a link.
const maxName = 15

// Device is a dummy link, which exists only while it is prepared.
type Device struct {
	IfName string `json:"Name"`
	HWAddr string // this and the following fields are empty until the link exists
	MTU    int
	Flags  string
}

// Name is the link's name on the host.
func (d Device) Name() string { return d.IfName }

// Manager is device.Dummy.
func (d Device) Manager() device.ManagerType { return device.Dummy }

// Attributes are the link's names.
func (d Device) Attributes() device.Attributes {
	return device.Attributes{
		"ifName":       resourceapi.DeviceAttribute{StringValue: &d.IfName},
		"kernelIfName": resourceapi.DeviceAttribute{StringValue: &d.IfName},
	}
}

// Matches ignores PFNames and fails every parent or PCI filter.
func (d Device) Matches(filter *v2alpha1.DeviceFilter) bool {
	if filter == nil {
		return false
	}
	for _, of := range [][]string{
		filter.ParentIfNames, filter.PCIAddrs, filter.VendorIDs, filter.DeviceIDs, filter.Drivers,
	} {
		if len(of) != 0 {
			return false
		}
	}
	return len(filter.IfNames) == 0 || slices.Contains(filter.IfNames, d.IfName)
}

// Merge prefers the prepared device, which has the link's properties.
func (d Device) Merge(prepared device.Device) device.Device {
	if p, ok := prepared.(Device); ok && p.IfName == d.IfName {
		return p
	}
	return d
}

// Check implements device.Device.
func (d Device) Check(config v2alpha1.DeviceConfig) error {
	return permit.OnLink(d.IfName, config)
}

// restore decodes a device. Only the name is required to be present and well-typed.
func restore(data json.RawMessage) (Device, error) {
	var d Device
	var mismatch *json.UnmarshalTypeError
	if err := json.Unmarshal(data, &d); err != nil && !errors.As(err, &mismatch) {
		return Device{}, fmt.Errorf("read dummy link: %w", err)
	}
	if !isName(d.IfName) {
		return Device{}, fmt.Errorf("read dummy link: invalid interface name %q", d.IfName)
	}
	return d, nil
}

// isName reports whether s is usable as both a link name and a device name.
func isName(s string) bool {
	return s != "" && len(s) <= maxName && s != "." && s != ".." &&
		strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}
