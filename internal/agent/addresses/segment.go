// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

// segment returns lease.Network.Segment: the host link or device pool, and the VLAN. If the NAD names
// neither, only its exact copies are known to share its segment.
func segment(nad plan.NAD) string {
	var conf struct {
		Master, Bridge string
		VLAN, VLANID   int
	}
	if n, err := netconf.ParseNetwork([]byte(nad.Config), "spec.config"); err == nil && len(n.Plugins) > 0 {
		_ = json.Unmarshal(n.Plugins[0].Conf, &conf) // other plugins may use the keys differently
	}
	return fmt.Sprint(cmp.Or(nad.HostLink, conf.Master, conf.Bridge, nad.ResourceName, nad.Config), " ", cmp.Or(conf.VLAN, conf.VLANID))
}
