// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"fmt"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
)

// unknownDevice is a prepared device that no manager can decode, such as a Cilium macvlan. Its row
// reserves it until Unprepare, which leaves it unchanged.
type unknownDevice struct {
	name    string
	manager device.ManagerType
	data    json.RawMessage
}

var _ device.Device = unknownDevice{}

// Name implements device.Device.
func (u unknownDevice) Name() string { return u.name }

// Manager implements device.Device.
func (u unknownDevice) Manager() device.ManagerType { return u.manager }

// Attributes implements device.Device.
func (u unknownDevice) Attributes() device.Attributes { return nil }

// Matches implements device.Device.
func (u unknownDevice) Matches(*v2alpha1.DeviceFilter) bool { return false }

// Merge implements device.Device.
func (u unknownDevice) Merge(device.Device) device.Device { return u }

// MarshalJSON returns the stored JSON.
func (u unknownDevice) MarshalJSON() ([]byte, error) { return u.data, nil }

// Check always fails.
func (u unknownDevice) Check(v2alpha1.DeviceConfig) error {
	return fmt.Errorf("device %s: no device manager supports it", u.name)
}
