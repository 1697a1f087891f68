// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import "github.com/weftnet/weft/internal/cni/netconf"

// HidingPlugin returns the type of the plugin in a NAD's spec.config if it hides a pod from its own node,
// and otherwise "".
func HidingPlugin(config string) string {
	network, err := netconf.ParseNetwork([]byte(config), "")
	if err != nil || len(network.Plugins) == 0 || !network.Plugins[0].Traits().HidesPod {
		return ""
	}
	return network.Plugins[0].Type
}
