// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
)

// Scripts that change how the node of a trafficFixture is wired. It starts with its addresses on lan0.
const (
	addressesOnBridge = `ip link set lan0 master br1; ip address flush dev lan0 scope global
		ip address add 192.0.2.10/24 dev br1; ip address add 2001:db8::10/64 dev br1 nodad
		`
	defaultRoute = `ip route add default via 192.0.2.1
		`
)

// newWiredNode returns a node that also has the bridge br1 and the NIC spare0.
func newWiredNode(t *testing.T, wiring, keys string) *trafficFixture {
	t.Helper()
	f := newTraffic(t, "ptp")
	t.Cleanup(func() { f.sh(f.host, "for l in br1 spare1 mv0 ipvs0; do ip link del $l || true; done") })
	f.sh(f.host, `ip link set lan0 address 02:00:00:00:00:10
		ip link add spare0 address 02:00:00:00:00:01 up type veth peer name spare1; ip link set spare1 up
		ip link add br1 up type bridge
		`+wiring)
	f.agent.RunOn(netip.MustParseAddr(nodeAddrs()[0]), netip.MustParseAddr(nodeAddrs()[1]))
	f.agent.Network("net", `{"cniVersion":"1.0.0","name":"net",`+keys+`}`)
	return f
}

func (f *trafficFixture) wantNodeOnline() {
	f.t.Helper()
	f.sh(f.router, "ip neighbour flush all")
	f.wantReceiver(f.router, flows("the node's router", f.host, nodeAddrs(), dualStack{"192.0.2.1", "2001:db8::1"}))
}

// gatewayKeys returns the keys of a bridge network on br1 with isGateway, and with one static address.
func gatewayKeys(force bool, address, gateway string) string {
	return fmt.Sprintf(`"type":"bridge","bridge":"br1","isGateway":true,"forceAddress":%t,
		"ipam":{"type":"static","addresses":[{"address":%q,"gateway":%q}]}`, force, address, gateway)
}

func TestNetworkThatWouldDisconnectTheNodeIsRefused(t *testing.T) {
	const (
		takesNIC = `"type":"host-device","device":"lan0"`
		moves    = "would move lan0 into the pod, but the node's address depends on that link; name a spare NIC"
		takes    = "would take all frames of lan0"
		replaces = "would replace the node's address on br1"
		shadows  = "would give the node 192.0.2.1, the address of its own router"
	)
	for name, c := range map[string]struct{ wiring, keys, request, refusal string }{
		"the node's NIC":      {keys: takesNIC, refusal: moves},
		"by another name":     {wiring: "ip link property add dev lan0 altname enp1", keys: `"type":"host-device","device":"enp1"`, refusal: moves},
		"by its MAC":          {keys: `"type":"host-device","hwaddr":"02-00-00-00-00-10"`, refusal: moves},
		"its bridge's uplink": {wiring: addressesOnBridge, keys: takesNIC, refusal: moves},
		"the only uplink with a carrier": {
			wiring: addressesOnBridge + "ip link set spare0 master br1; ip link set spare1 down", keys: takesNIC, refusal: moves,
		},
		"the NIC below its macvlan": {
			wiring: `ip address flush dev lan0 scope global; ip link add mv0 link lan0 up type macvlan
				ip address add 192.0.2.10/24 dev mv0; ip address add 2001:db8::10/64 dev mv0 nodad`,
			keys: takesNIC, refusal: moves,
		},
		"a Service has the address too": {
			wiring: "ip link add ipvs0 type bridge; ip address add 192.0.2.10 dev ipvs0; ip address add 2001:db8::10 dev ipvs0", keys: takesNIC, refusal: moves,
		},
		"passthru":                  {keys: `"type":"macvlan","mode":"passthru","master":"lan0"`, refusal: takes},
		"passthru without a master": {wiring: defaultRoute, keys: `"type":"macvlan","mode":"passthru"`, refusal: takes},

		"forceAddress":              {wiring: addressesOnBridge, keys: gatewayKeys(true, "10.7.0.2/24", "10.7.0.1"), refusal: replaces},
		"forceAddress with IPv6":    {wiring: addressesOnBridge, keys: gatewayKeys(true, "2001:db8::50/64", "2001:db8::99"), refusal: replaces},
		"another length of its own": {wiring: addressesOnBridge, keys: gatewayKeys(true, "192.0.2.50/25", "192.0.2.10"), refusal: replaces},
		"the router as the gateway": {wiring: defaultRoute, keys: gatewayKeys(false, "192.0.2.50/24", "192.0.2.1"), refusal: shadows},
		"the gateway of host-local": {wiring: defaultRoute, keys: `"type":"bridge","bridge":"br1","isDefaultGateway":true,"ipam":{"type":"host-local","subnet":"192.0.2.0/24"}`, refusal: shadows},
		"the gateway of a requested address": {
			wiring: defaultRoute, request: `,"ips":["192.0.2.50/24"]`, refusal: shadows,
			keys: `"type":"bridge","bridge":"br1","isGateway":true,"capabilities":{"ips":true},"ipam":{"type":"static"}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWiredNode(t, c.wiring, c.keys)
			f.agent.Ask(`[{"name":"net"` + c.request + `}]`)

			f.wantError("ADD", cnierr.Config, c.refusal)

			f.wantNodeOnline()
			f.agent.Ask("")
			f.ok("ADD")
		})
	}
}

func TestNetworkThatLeavesTheNodeConnectedIsAttached(t *testing.T) {
	for name, c := range map[string]struct{ wiring, keys string }{
		"a spare NIC with a default route": {
			wiring: "ip address add 198.18.0.2/24 dev spare0; ip route add default via 198.18.0.1", keys: `"type":"host-device","device":"spare0"`,
		},
		"a second port, whose MAC the bridge has": {
			wiring: addressesOnBridge + "ip link set spare0 master br1", keys: `"type":"host-device","hwaddr":"02:00:00:00:00:01"`,
		},
		"a macvlan on the node's NIC":          {wiring: "ip link add mv0 link lan0 type macvlan", keys: `"type":"host-device","device":"mv0"`},
		"passthru on a spare NIC":              {keys: `"type":"macvlan","mode":"passthru","master":"spare0"`},
		"the gateway is the node's address":    {wiring: addressesOnBridge, keys: gatewayKeys(true, "192.0.2.50/24", "192.0.2.10")},
		"an IPv6 gateway on the node's bridge": {wiring: addressesOnBridge, keys: gatewayKeys(true, "fd07::2/64", "fd07::1")},
		"the node routes for another bridge":   {wiring: defaultRoute, keys: gatewayKeys(true, "10.7.0.2/24", "10.7.0.1")},
		"a link-local gateway twice":           {wiring: "ip route add default via fe80::1 dev lan0", keys: gatewayKeys(true, "fd07::2/64", "fe80::1")},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWiredNode(t, c.wiring, c.keys)
			f.agent.Ask("net")

			f.ok("ADD")

			f.wantNodeOnline()
		})
	}
}

func TestHotPlugDoesNotTakeTheNodesNIC(t *testing.T) {
	f := newWiredNode(t, "", `"type":"host-device","device":"lan0"`)
	f.ok("ADD")
	f.agent.Ask("net")

	answer := f.finish(f.applyCommand(apply.Plug))

	assert.Contains(t, answer.stdout, "would move lan0 into the pod")
	f.wantNodeOnline()
}
