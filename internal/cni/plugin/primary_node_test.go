// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/eventually"
)

// The package kernel has the cases in which the pod gets no such rule.
func TestMacvlanPodConnectsToItsNode(t *testing.T) {
	f := newTraffic(t, "ptp")
	f.echo(f.host)
	f.agent.Ask("nodelan")

	f.ok("ADD")

	f.wantReceiver(f.host, []flow{{"the node", f.ns, "", nodeAddrs()[0]}})
	f.wantReceiver(f.router, []flow{{"the LAN", f.ns, "", "192.0.2.1"}})
}

// nodeHears gives the node the router's default route.
func (f *advertisingFixture) nodeHears(pref preference) {
	f.t.Helper()
	f.sh(f.host, "echo 2 >/proc/sys/net/ipv6/conf/lan0/accept_ra; echo 0 >/proc/sys/net/ipv6/conf/lan0/autoconf")
	eventually.True(f.t, "the node's advertised route", func() bool {
		f.in(f.router, func() { _ = sendAdvertisement(pref) }) // it fails until the router's address is usable
		return strings.Contains(f.sh(f.host, "ip -6 route show default"), "proto ra")
	})
}

func TestHighPreferenceOnTheNodesLANTakesNoService(t *testing.T) {
	f := newAdvertising(t)
	f.nodeHears(highPreference)
	f.agent.Ask("bare")
	f.ok("ADD")

	f.advertise(highPreference, "net1")

	f.wantReceiver(f.cluster, []flow{{"a Service", f.ns, "", serviceAddrs()[1]}})
	f.connect(append(f.probe(), flow{"another pod", f.cluster, peerAddrs()[1], podAddrs()[1]}))
	f.leavesBy(f.router)
}

func TestPodThatKeepsItsDefaultRouteGetsNoServiceRoute(t *testing.T) {
	for name, c := range map[string]struct {
		pref           preference
		network, inPod string
	}{
		"a medium preference":       {pref: mediumPreference, network: "bare"},
		"another segment":           {pref: highPreference, network: "apart"},
		"the pod forwards":          {pref: highPreference, network: "bare", inPod: "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding"},
		"the pod ignores the route": {pref: highPreference, network: "bare", inPod: "echo 0 >/proc/sys/net/ipv6/conf/default/accept_ra_defrtr"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAdvertising(t)
			f.nodeHears(c.pref)
			f.sh(f.ns, c.inPod)
			f.agent.Ask(c.network)

			f.ok("ADD")

			assert.NotContains(t, f.routing(), "fd96::/108")
			assert.NotContains(t, f.routing(), "weft-primary")
		})
	}
}
