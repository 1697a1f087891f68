// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
)

// The plugin's tests show with packets which risks disconnect a node.
func TestRiskToTheNode(t *testing.T) {
	const (
		gateway   = `"type":"bridge","isGateway":true,`
		hostLocal = `"ipam":{"type":"host-local","subnet":"10.7.0.0/24"}`
	)
	first := []netip.Prefix{netip.MustParsePrefix("10.7.0.1/24")}
	leased := &ipam.Request{Ranges: []ipam.Range{{Subnet: netip.MustParsePrefix("10.7.0.0/24"), Gateway: netip.MustParseAddr("10.7.0.9")}}}

	for name, c := range map[string]struct {
		keys       string
		request    *ipam.Request
		suppressed rule.ID
		want       plan.NodeRisk
	}{
		"a gateway": {keys: gateway + hostLocal, want: plan.NodeRisk{Change: plan.AddsGateway, Link: "br1", Gateways: first}},
		"on a VLAN": {keys: gateway + `"vlan":7,` + hostLocal, want: plan.NodeRisk{Change: plan.AddsGateway, Link: "br1.7", Gateways: first}},
		"from weft-ipam": {
			keys: gateway + `"ipam":{"type":"weft-ipam"}`, request: leased,
			want: plan.NodeRisk{Change: plan.AddsGateway, Link: "br1", Gateways: []netip.Prefix{netip.MustParsePrefix("10.7.0.9/24")}},
		},
		"from DHCP":                  {keys: gateway + `"ipam":{"type":"dhcp"}`},
		"the node is meant to route": {keys: gateway + hostLocal, suppressed: rule.GatewayBridgeWithUplink},
		"the rule is suppressed":     {keys: `"type":"host-device","device":"eth0"`, suppressed: rule.DisconnectsNode},
		"an ordinary bridge":         {keys: `"type":"bridge",` + hostLocal},
		"an ordinary macvlan":        {keys: `"type":"macvlan",` + hostLocal},
		"passthru inside the pod":    {keys: `"type":"macvlan","mode":"passthru","linkInContainer":true`},
	} {
		conf, err := netconf.ParseNetwork([]byte(`{"cniVersion":"1.0.0","name":"n",`+c.keys+`}`), "")
		require.NoError(t, err, name)

		got := plan.NodeRiskOf(&plan.Attachment{Conf: conf, IPAM: c.request}, "br1", string(c.suppressed))

		assert.Equal(t, c.want, got, name)
	}
}
