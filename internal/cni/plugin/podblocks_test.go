// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
)

// Both the cluster and the router have these addresses, so a connection shows which way the pod takes.
func (f *trafficFixture) addToBoth(addrs dualStack) {
	for _, ns := range []*kernel.Netns{f.cluster, f.router} {
		f.sh(ns, "ip addr add "+addrs[0]+" dev lo; ip addr add "+addrs[1]+" dev lo")
	}
}

// routeOnNode adds routes to the node for the duration of the test. The first word of each is the IP version.
func (f *trafficFixture) routeOnNode(routes ...string) {
	for _, route := range routes {
		version, rest, _ := strings.Cut(route, " ")
		f.sh(f.host, "ip "+version+" route add "+rest)
		f.t.Cleanup(func() { f.sh(f.host, "ip "+version+" route del "+rest) })
	}
}

// These routes are imitated. The lab has a test with real Cilium.
func TestDefaultRouteLeavesOtherNodesPodsOnThePrimaryNetwork(t *testing.T) {
	const (
		toCluster4 = " via 169.254.7.2 dev pods0"
		toCluster6 = " via fe80::2 dev pods0"
	)
	otherPod := dualStack{"10.1.9.9", "fd01:0:0:9::9"}
	site := dualStack{"10.1.200.1", "fd01:0:0:200::1"}
	behindSecondRouter := dualStack{"10.1.100.1", "fd01:0:0:100::1"}

	for name, routes := range map[string][]string{
		"Cilium": {
			"-4 10.1.0.0/24 dev cilium_host proto kernel", "-4 10.1.9.0/24 proto kernel" + toCluster4,
			"-6 fd01::/64 dev cilium_host proto kernel", "-6 fd01:0:0:9::/64 proto kernel" + toCluster6,
		},
		"Calico": {
			"-4 blackhole 10.1.0.0/26 proto bird", "-4 10.1.9.0/26 proto bird" + toCluster4,
			"-6 blackhole fd01::/122 proto bird", "-6 fd01:0:0:9::/122 proto bird" + toCluster6,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTraffic(t, "ptp")
			f.veth("cilium_host", "cilium_net")
			for _, addrs := range []dualStack{otherPod, site, behindSecondRouter} {
				f.addToBoth(addrs)
			}
			f.routeOnNode(routes...)
			f.routeOnNode("-4 10.1.100.0/24 proto static"+toCluster4, "-6 fd01:0:0:100::/64 proto static"+toCluster6)
			f.agent.Ask(asksDefault)

			f.ok("ADD")

			f.wantReceiver(f.cluster, flows("another node's pod", f.ns, dualStack{}, otherPod))
			f.wantReceiver(f.router, flows("a site subnet in the pods' prefix", f.ns, dualStack{}, site))
			f.wantReceiver(f.router, flows("a subnet behind the node's second router", f.ns, dualStack{}, behindSecondRouter))
		})
	}
}

func TestPodsOwnRouteWinsOverABlockOfPods(t *testing.T) {
	f := newTraffic(t, "ptp")
	f.addToBoth(dualStack{"10.1.9.9", "fd01:0:0:9::9"})
	f.routeOnNode("-4 blackhole 10.1.0.0/26 proto bird", "-4 10.1.9.0/26 proto bird via 169.254.7.2")
	f.macvlan("other", "198.51.100.50/24", "2001:db8:1::50/64", "10.1.9.0/24")
	f.agent.Ask(asksDefault)

	f.ok("ADD")

	f.wantReceiver(f.router, []flow{{"the network's route", f.ns, "", "10.1.9.9"}})
}

func TestRoutesOfAnUnknownPrimaryNetworkProveNoBlock(t *testing.T) {
	f := newTraffic(t, "ptp")
	f.addToBoth(dualStack{"10.1.9.9", "fd01:0:0:9::9"})
	f.routeOnNode("-4 10.1.9.0/24 via 169.254.7.2")
	f.agent.Ask(asksDefault)

	f.ok("ADD")

	f.wantReceiver(f.router, []flow{{"a subnet that the node routes", f.ns, "", "10.1.9.9"}})
}
