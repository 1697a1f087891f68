// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"fmt"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// segment returns lease.Network.Segment: the host link or device pool, and the VLAN. If the NAD names
// neither, only its exact copies are known to share its segment.
func segment(nad plan.NAD) string {
	var conf netconf.Settings
	if n, err := netconf.ParseNetwork([]byte(nad.Config), "spec.config"); err == nil && len(n.Plugins) > 0 {
		conf = n.Plugins[0].Settings()
	}
	return fmt.Sprint(cmp.Or(nad.HostLink, conf.Master, conf.Bridge, nad.ResourceName, nad.Config), " ", cmp.Or(conf.VLAN, conf.VLANID))
}
