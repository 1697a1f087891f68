// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// The kubelet's HTTP probe, cluster DNS, a Service and another pod keep working beside networks that take
// over the pod's routes, from the start and after hot-plug.
func TestPrimaryNetwork(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.with("upkeep")
	r.agentReady()
	r.withServices()

	const macvlan = `{"cniVersion":"1.0.0","type":"macvlan","master":%q,"ipam":{"type":"host-local",%s}}`
	family := lab.Families[0]
	ipam := map[lab.Family]struct{ gateway, uplink, wide, nodes string }{
		lab.IPv4: {
			gateway: "10.56.0.1", uplink: `"subnet":"10.56.0.0/24"`,
			wide:  `"subnet":"10.58.0.0/24","routes":[{"dst":"10.0.0.0/8"}]`,
			nodes: `"subnet":"172.31.255.0/24","rangeStart":"172.31.255.200"`,
		},
		lab.IPv6: {
			gateway: "fd00:56::1", uplink: `"subnet":"fd00:56::/64"`,
			wide:  `"subnet":"fd00:58::/64","routes":[{"dst":"fd00::/16"}]`,
			nodes: `"subnet":"fd00:31::/64","rangeStart":"fd00:31::200"`,
		},
	}[family]
	r.nad("uplink", fmt.Sprintf(macvlan, "data", ipam.uplink))
	r.nad("wide", fmt.Sprintf(macvlan, "data", ipam.wide))
	r.nad("nodes", fmt.Sprintf(macvlan, "mgmt", ipam.nodes))

	r.create("web", "", serving)
	r.create("plugged", "", serving)
	r.expose("web")
	r.running("web", "plugged")
	r.probeFromNodeAddress()

	for name, networks := range map[string]string{
		"default-route": `[{"name":"uplink","default-route":["` + ipam.gateway + `"]}]`, "wide-route": "wide", "node-subnet": "nodes",
	} {
		r.create(name, networks, serving)
		r.setNetworks("plugged", networks)
		r.hasLinks("plugged", "net1")
		for _, pod := range []string{name, "plugged"} {
			address := r.running(pod).Status.PodIP
			if rules := r.inNetwork(r.get(pod), "ip", family.Flag, "rule"); !strings.Contains(rules, "from "+address+" fwmark") {
				t.Errorf("%s: pod %s has no rule for %s:\n%s", name, pod, address, rules)
			}
			r.fetches(pod, "web", "web")
			server := net.JoinHostPort(address, "8080")
			r.fetches("web", server, pod)
			if _, err := r.node.Exec(t.Context(), "timeout", "10", "busybox", "wget", "-q", "-O-", "http://"+server); err != nil {
				t.Errorf("%s: the node cannot reach pod %s: %v", name, pod, err)
			}
		}

		r.setNetworks("plugged", "")
		r.hasLinks("plugged")
		r.fetches("plugged", "web", "web")
		r.remove(name)
		r.step("%s works", name)
	}
	r.remove("web", "plugged")
}

// probeFromNodeAddress makes the node's address the source of its traffic to pods until the test ends, as
// with a routed primary network.
func (r *rig) probeFromNodeAddress() {
	r.t.Helper()
	route := func(verb string) {
		script := fmt.Sprintf("ip route %[1]s table 7 %[2]s dev $(ip %[4]s -o route show %[2]s | cut -d' ' -f3) src %[3]s; ip %[4]s rule %[1]s iif lo lookup 7",
			verb, r.node.Subnet, r.node.Address, lab.Families[0].Flag)
		if _, err := r.node.Exec(r.ctx(), "sh", "-ec", script); err != nil {
			r.t.Error(err)
		}
	}
	route("add")
	r.t.Cleanup(func() { route("delete") })
}
