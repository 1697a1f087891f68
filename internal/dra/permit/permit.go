// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package permit decides which claim parameters a pool and a kind of device accept.
//
// It needs no node, so Prepare and package validate both call it, and lint objects to exactly what the agent
// would. Checks that read a device, such as its MTU limits or IOMMU group, are in the device managers.
package permit

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
)

// Refusal is a parameter that a pool does not allow.
type Refusal struct{ Parameter, Reason string }

// InPool returns the parameters for which a pool lacks the permission.
func InPool(pool v2alpha1.DevicePool, c v2alpha1.DeviceConfig) (all []Refusal) {
	refuse := func(parameter, permission string) {
		all = append(all, Refusal{parameter, "not allowed in pool " + pool.Name + "; an administrator must set " + permission + " on the pool"})
	}
	if parameter := VFIOParameter(c); parameter != "" && !pool.AllowVFIO {
		refuse(parameter, "allowVFIO")
	}
	if c.SpoofCheck == v2alpha1.Off && !pool.AllowTrust {
		refuse(VFNamesOf(c).SpoofCheck, "allowTrust")
	}
	if c.Trust == v2alpha1.On && !pool.AllowTrust {
		refuse(VFNamesOf(c).Trust, "allowTrust")
	}
	return all
}

// VFIOParameter returns the key of a parameter that needs the pool's allowVFIO, or "".
func VFIOParameter(c v2alpha1.DeviceConfig) string {
	switch {
	case c.Driver != "":
		return "driver"
	case c.VhostNet:
		return "vhostNet"
	}
	return ""
}

// OnLink checks the parameters of a link that is not a VF.
func OnLink(device string, c v2alpha1.DeviceConfig) error {
	n := VFNamesOf(c)
	if parameter := cmp.Or(n.VLAN, n.SpoofCheck, n.Trust, n.LinkState, n.Rates, named("driver", c.Driver, "")); parameter != "" {
		return fmt.Errorf("%s: %s is not an SR-IOV VF; remove the parameter", parameter, device)
	}
	return nil
}

// OnVFIO checks the parameters of a VF that is already bound to a VFIO driver.
func OnVFIO(device, driver string, c v2alpha1.DeviceConfig) error {
	if parameter := c.LinkParameter(); parameter != "" {
		return fmt.Errorf("%s: %s is bound to %s and has no network interface", parameter, device, driver)
	}
	return nil
}

// OnRDMA checks the parameters of a device of the manager rdma.
func OnRDMA(c v2alpha1.DeviceConfig) error {
	if c != (v2alpha1.DeviceConfig{}) {
		return errors.New("a device of the manager rdma takes no parameters; " +
			"limit the config entry to other requests, and get a link from a macvlan or ipvlan network")
	}
	return nil
}

// VFNames has the settings that only a VF takes, with their values, for messages. An omitted one is "".
type VFNames struct{ VLAN, SpoofCheck, Trust, LinkState, Rates string }

// VFNamesOf names a claim's VF settings.
func VFNamesOf(c v2alpha1.DeviceConfig) VFNames {
	n := VFNames{
		SpoofCheck: named("spoofchk", c.SpoofCheck, ""),
		Trust:      named("trust", c.Trust, ""),
		LinkState:  named("linkState", c.LinkState, ""),
		Rates:      named("minTxRate", c.MinTxRate, named("maxTxRate", c.MaxTxRate, "")),
	}
	if c.VLAN != 0 { // the default vlanProto is valid without it
		n.VLAN = named("vlan", c.VLAN, named("vlanQoS", c.VLANQoS, named("vlanProto", c.VLANProto, "")))
	}
	return n
}

// named puts a parameter that is set before a list of others.
func named[T comparable](key string, value T, others string) string {
	if value == *new(T) {
		return others
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %v, %s", key, value, others), ", ")
}
