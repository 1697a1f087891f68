// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"cmp"
	"fmt"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// Segment is equal for NADs on one layer 2 segment: it has the host link or device pool, and the VLAN. If
// the NAD names neither, only its copies are known to share its segment, whatever their ipam.
func (n NAD) Segment() string {
	var conf netconf.Settings
	rest := n.Config
	if network, err := netconf.ParseNetwork([]byte(n.Config), "spec.config"); err == nil && len(network.Plugins) > 0 {
		conf = network.Plugins[0].Settings()
		if plugin, err := netconf.ParseObject(network.Plugins[0].Conf); err == nil {
			plugin.Delete("ipam")
			rest = network.Name + string(plugin.Bytes())
		}
	}
	return fmt.Sprint(cmp.Or(n.HostLink, conf.Master, conf.Bridge, n.ResourceName, rest), " ", conf.Tag())
}
