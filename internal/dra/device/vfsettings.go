// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"fmt"
	"net"
	"reflect"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
)

// VFSetting is a claim parameter that the PF stores for its VF.
type VFSetting struct {
	Name      string          // the parameter and its value, for messages
	Requested bool            // the claim sets it
	Write     kernel.VFChange // sets the claim's value
	// Read returns a VF's value, as the change that restores it.
	Read func(kernel.VF) kernel.VFChange
}

// Equal reports whether a VF already has the value that change would write.
func (s VFSetting) Equal(vf kernel.VF, change kernel.VFChange) bool {
	return reflect.DeepEqual(s.Read(vf), s.Read(change.Apply(vf)))
}

// VFSettings returns the settings that a claim requests, and with restoreMAC also the MAC. Prepare,
// verification and restoration all use this table.
func VFSettings(c v2alpha1.DeviceConfig, restoreMAC bool) []VFSetting {
	mac, _ := net.ParseMAC(c.MAC) // nil if unset
	return slices.DeleteFunc([]VFSetting{
		{
			// An existing priority and protocol belong to the previous VLAN.
			fmt.Sprint("vlan ", c.VLAN), c.VLAN != 0, kernel.VFChange{VLAN: new(int(c.VLAN)), QoS: new(0)},
			func(vf kernel.VF) kernel.VFChange {
				return kernel.VFChange{VLAN: &vf.VLAN, QoS: &vf.QoS, QinQ: vf.QinQ}
			},
		},
		{
			"mac " + c.MAC, mac != nil || restoreMAC, kernel.VFChange{MAC: mac},
			func(vf kernel.VF) kernel.VFChange {
				return kernel.VFChange{MAC: slices.Concat(vf.MAC, make([]byte, 6))[:6]} // all zero clears it
			},
		},
	}, func(s VFSetting) bool { return !s.Requested })
}

// RejectVFParameters is the Check of devices that are not VFs.
func RejectVFParameters(name string, c v2alpha1.DeviceConfig) error {
	c.MAC = "" // every link has one
	if settings := VFSettings(c, false); len(settings) > 0 {
		return fmt.Errorf("%s: %s is not an SR-IOV VF; remove the parameter", settings[0].Name, name)
	}
	if c.Driver != "" {
		return fmt.Errorf("driver %s: %s is not an SR-IOV VF; remove the parameter", c.Driver, name)
	}
	return nil
}
