// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
)

// VFSetting is a claim parameter that the PF stores for its VF.
type VFSetting struct {
	Name       string          // the parameter and its value, for messages
	Requested  bool            // the claim sets it
	Restricted bool            // the value needs allowTrust on the pool
	Write      kernel.VFChange // sets the claim's value
	// Read returns a VF's value, as the change that restores it. That is empty if the PF reports none.
	Read func(kernel.VF) kernel.VFChange
}

// Equal reports whether a VF already has the value that change would write.
func (s VFSetting) Equal(vf kernel.VF, change kernel.VFChange) bool {
	return reflect.DeepEqual(s.Read(vf), s.Read(change.Apply(vf)))
}

// VFSettings returns the settings that a claim requests, and with restoreMAC also the MAC. Prepare,
// verification and restoration all use this table.
func VFSettings(c v2alpha1.DeviceConfig, restoreMAC bool) []VFSetting {
	type change = kernel.VFChange
	mac, _ := net.ParseMAC(c.MAC) // nil if unset
	linkState := vfLinkState(c.LinkState)
	return slices.DeleteFunc([]VFSetting{{
		// The three are written together, because an existing priority and protocol belong to the previous VLAN.
		Name: named("vlan", c.VLAN, named("vlanQoS", c.VLANQoS, named("vlanProto", c.VLANProto, ""))), Requested: c.VLAN != 0,
		Write: change{VLAN: new(int(c.VLAN)), QoS: new(int(c.VLANQoS)), QinQ: c.VLANProto == v2alpha1.VLANProto8021AD},
		// Records of earlier versions can hold kernel.NoVLAN.
		Read: func(vf kernel.VF) change {
			return change{VLAN: new(vf.VLAN % kernel.NoVLAN), QoS: &vf.QoS, QinQ: vf.QinQ}
		},
	}, {
		Name: "mac " + c.MAC, Requested: mac != nil || restoreMAC,
		Write: change{MAC: mac},
		Read:  func(vf kernel.VF) change { return change{MAC: slices.Concat(vf.MAC, make([]byte, 6))[:6]} }, // all zero clears it
	}, {
		Name: "spoofchk " + string(c.SpoofCheck), Requested: c.SpoofCheck != "", Restricted: c.SpoofCheck == v2alpha1.Off,
		Write: change{Spoof: new(c.SpoofCheck == v2alpha1.On)},
		Read:  func(vf kernel.VF) change { return change{Spoof: vf.Spoof} },
	}, {
		Name: "trust " + string(c.Trust), Requested: c.Trust != "", Restricted: c.Trust == v2alpha1.On,
		Write: change{Trust: new(c.Trust == v2alpha1.On)},
		Read:  func(vf kernel.VF) change { return change{Trust: vf.Trust} },
	}, {
		Name: "linkState " + c.LinkState, Requested: c.LinkState != "",
		Write: change{LinkState: &linkState},
		Read:  func(vf kernel.VF) change { return change{LinkState: &vf.LinkState} },
	}, {
		// The two are written together, because the driver checks one against the other.
		Name: named("minTxRate", c.MinTxRate, named("maxTxRate", c.MaxTxRate, "")), Requested: c.MinTxRate+c.MaxTxRate != 0,
		Write: change{MinTxRate: unlessZero(c.MinTxRate), MaxTxRate: unlessZero(c.MaxTxRate)},
		Read:  func(vf kernel.VF) change { return change{MinTxRate: &vf.MinTxRate, MaxTxRate: &vf.MaxTxRate} },
	}}, func(s VFSetting) bool { return !s.Requested })
}

// named puts a parameter that is set before a list of others.
func named[T comparable](key string, value T, others string) string {
	if value == *new(T) {
		return others
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %v, %s", key, value, others), ", ")
}

func unlessZero(n int32) *int {
	if n == 0 {
		return nil
	}
	return new(int(n))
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

func vfLinkState(parameter string) kernel.VFLinkState {
	switch parameter {
	case "enable":
		return kernel.VFLinkEnable
	case "disable":
		return kernel.VFLinkDisable
	default:
		return kernel.VFLinkAuto
	}
}
