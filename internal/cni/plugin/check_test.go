// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

// This configuration is the user's own, as one that was written for Multus.
func TestCheckRunsOnlyThePrimaryNetwork(t *testing.T) {
	r := newFixture(t)
	r.conf["strict"] = false
	r.warns("no completed ADD", "CHECK")

	r.nad("default", "neta", r.delegate("pb", "cniVersion", "1.0.0", "fail", failOn(5, "CHECK")))
	r.pod(networks, "neta")
	r.ok("ADD")
	r.ok("CHECK")
	if calls := r.calls(); !slices.Contains(calls, "pa CHECK eth0") || slices.Contains(calls, "pb CHECK net1") {
		t.Errorf("the calls are %q, want CHECK for only the primary network", calls)
	}
	r.ok("DEL")

	r.conf["delegates"] = []any{r.delegate("pa", "cniVersion", "1.0.0", "name", "defnet", "fail", failOn(6, "CHECK"))}
	r.ok("ADD")
	r.fails(6, "network defnet", "CHECK")

	r.conf["stateDir"] = r.netns // not a directory
	r.warns("stateDir", "CHECK")
}

// sbr moves the routes to another table, where bridge's CHECK does not find them.
func TestCheckWithSourceBasedRouting(t *testing.T) {
	r := newReal(t)
	bridge := r.bridge("second", "br1", "10.2.0.0/24")
	bridge["ipam"].(map[string]any)["routes"] = []any{map[string]any{"dst": "10.9.0.0/16", "gw": "10.2.0.1"}}
	r.nad("default", "neta", map[string]any{"cniVersion": "1.0.0", "plugins": []any{bridge, map[string]any{"type": "sbr"}}})
	r.pod(networks, "neta")
	r.conf["strict"] = false
	r.ok("ADD")
	r.ok("CHECK")
	r.conf["strict"] = true
	r.fails(999, "network default/neta", "CHECK")
	r.ok("DEL")
	r.wantGone()
}

// The pod narrows its routes, as a VPN client does.
func TestCheckOfPublishedConflistPassesUnlessStrict(t *testing.T) {
	r := newTraffic(t, "bridge")
	r.conf["primaryConf"] = filepath.Join(r.dir, "10-pods.conflist")
	r.conf["strict"] = false
	r.ok("ADD")
	r.sh(r.ns, "ip route del default; ip route add 10.0.0.0/8 via 10.1.0.1")
	r.wantAlive(r.connect(flows("another pod", r.cluster, peerAddrs(), podAddrs())))
	r.ok("CHECK")
	r.conf["strict"] = true
	r.fails(999, "network defnet", "CHECK")
}

// A bridge takes the lowest MAC of its ports.
func TestStrictCheckIgnoresTheBridgesMAC(t *testing.T) {
	for _, name := range []string{"bridge", "cnv-bridge"} {
		t.Run(name, func(t *testing.T) {
			r := newTraffic(t, "bridge")
			r.installAs("cnv-bridge", "bridge")
			network := r.bridge("neta", "br"+name, "10.2.0.0/24")
			network["type"] = name
			network["isGateway"] = false // a gateway's MAC is fixed
			delete(network["ipam"].(map[string]any), "routes")
			r.agent.Network("neta", r.json(network))
			r.agent.Ask("neta")
			r.conf["strict"] = true
			r.ok("ADD")
			r.sh(r.host, "ip link add low address 00:00:00:00:00:01 master br"+name+" type veth; ip link show br"+name+" | grep 'ether 00:00:00:00:00:01'")
			defer r.sh(r.host, "ip link del low")
			r.ok("CHECK")
		})
	}
}

// installAs makes a reference plugin available under another name.
func (r *realFixture) installAs(name, plugin string) {
	r.t.Helper()
	dir := r.t.TempDir()
	if err := os.Symlink(filepath.Join(binaries.Plugins(r.t), plugin), filepath.Join(dir, name)); err != nil {
		r.t.Fatal(err)
	}
	r.conf["binDir"] = dir
}
