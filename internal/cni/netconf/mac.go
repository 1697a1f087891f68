// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"slices"
)

// FixedMACs returns the MAC addresses in the plugin's configuration, from all keys in which plugins look for one.
// It does not validate them.
func (p Plugin) FixedMACs() []string {
	type keys struct{ MAC string }
	var conf struct {
		MAC           string
		Args          struct{ CNI keys }
		RuntimeConfig keys
	}
	_ = json.Unmarshal(p.Conf, &conf) // the plugin refuses a wrong type

	macs := []string{conf.MAC, conf.Args.CNI.MAC, conf.RuntimeConfig.MAC}
	return slices.DeleteFunc(macs, func(mac string) bool { return mac == "" })
}
