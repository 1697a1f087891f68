// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"net"
)

// FixedMACs returns the MAC addresses in the plugin's configuration, from all keys in which plugins look for one.
func (p Plugin) FixedMACs() (macs []string) {
	type keys struct{ MAC string }
	var conf struct {
		MAC           string
		Args          struct{ CNI keys }
		RuntimeConfig keys
	}
	_ = json.Unmarshal(p.Conf, &conf) // the plugin refuses a wrong type

	for _, text := range []string{conf.MAC, conf.Args.CNI.MAC, conf.RuntimeConfig.MAC} {
		if mac, err := net.ParseMAC(text); err == nil {
			macs = append(macs, mac.String())
		}
	}
	return macs
}
