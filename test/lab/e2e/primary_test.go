// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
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
	r.nad("uplink", dataConfig)
	r.nad("wide", fmt.Sprintf(macvlan, "data", `"subnet":"10.58.0.0/24","routes":[{"dst":"10.0.0.0/8"}]`))
	r.nad("nodes", fmt.Sprintf(macvlan, "mgmt", `"subnet":"172.31.255.0/24","rangeStart":"172.31.255.200"`))
	r.create("web", "", serving)
	r.create("plugged", "", serving)
	r.expose("web")
	r.running("web", "plugged")
	r.probeFromNodeAddress()
	for name, networks := range map[string]string{
		"default-route": `[{"name":"uplink","default-route":["10.56.0.1"]}]`, "wide-route": "wide", "node-subnet": "nodes",
	} {
		r.create(name, networks, serving)
		r.setNetworks("plugged", networks)
		r.hasLinks("plugged", "net1")
		for _, pod := range []string{name, "plugged"} {
			address := r.running(pod).Status.PodIP
			if rules := r.inNetwork(r.get(pod), "ip", "rule"); !strings.Contains(rules, "from "+address+" fwmark") {
				t.Errorf("%s: pod %s has no rule for %s:\n%s", name, pod, address, rules)
			}
			r.fetches(pod, "web", "web")
			r.fetches("web", address+":8080", pod)
			if _, err := r.node.Exec(t.Context(), "timeout", "10", "busybox", "wget", "-q", "-O-", "http://"+address+":8080/"); err != nil {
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
		script := fmt.Sprintf("ip route %[1]s table 7 %[2]s dev $(ip -o route show %[2]s | cut -d' ' -f3) src %[3]s; ip rule %[1]s iif lo lookup 7",
			verb, r.node.Subnet, r.node.Address)
		if _, err := r.node.Exec(r.ctx(), "sh", "-ec", script); err != nil {
			r.t.Error(err)
		}
	}
	route("add")
	r.t.Cleanup(func() { route("delete") })
}
