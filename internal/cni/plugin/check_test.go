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
	f := newFixture(t)
	f.conf["strict"] = false
	f.warns("no completed ADD", "CHECK")

	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "fail", failOn(5, "CHECK")))
	f.pod(networks, "neta")
	f.ok("ADD")
	f.ok("CHECK")
	if calls := f.calls(); !slices.Contains(calls, "pa CHECK eth0") || slices.Contains(calls, "pb CHECK net1") {
		t.Errorf("the calls are %q, want CHECK for only the primary network", calls)
	}
	f.ok("DEL")

	f.conf["delegates"] = []any{f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet", "fail", failOn(6, "CHECK"))}
	f.ok("ADD")
	f.wantError("CHECK", pluginDecodingFailure, "network defnet")

	f.conf["stateDir"] = f.netns // not a directory
	f.warns("stateDir", "CHECK")
}

// sbr moves the routes to another table, where bridge's CHECK does not find them.
func TestCheckWithSourceBasedRouting(t *testing.T) {
	f := newReal(t)
	bridge := f.bridge("second", "br1", "10.2.0.0/24")
	bridge["ipam"].(map[string]any)["routes"] = []any{map[string]any{"dst": "10.9.0.0/16", "gw": "10.2.0.1"}}
	f.nad("default", "neta", map[string]any{"cniVersion": "1.0.0", "plugins": []any{bridge, map[string]any{"type": "sbr"}}})
	f.pod(networks, "neta")
	f.conf["strict"] = false
	f.ok("ADD")
	f.ok("CHECK")
	f.conf["strict"] = true
	f.wantError("CHECK", pluginInternal, "network default/neta")
	f.ok("DEL")
	f.wantGone()
}

// The pod narrows its routes, as a VPN client does.
func TestCheckOfPublishedConflistPassesUnlessStrict(t *testing.T) {
	f := newTraffic(t, "bridge")
	f.conf["primaryConf"] = filepath.Join(f.dir, "10-pods.conflist")
	f.conf["strict"] = false
	f.ok("ADD")
	f.sh(f.ns, "ip route del default; ip route add 10.0.0.0/8 via 10.1.0.1")
	f.wantAlive(f.connect(flows("another pod", f.cluster, peerAddrs(), podAddrs())))
	f.ok("CHECK")
	f.conf["strict"] = true
	f.wantError("CHECK", pluginInternal, "network defnet")
}

// A bridge takes the lowest MAC of its ports.
func TestStrictCheckIgnoresTheBridgesMAC(t *testing.T) {
	for _, name := range []string{"bridge", "cnv-bridge"} {
		t.Run(name, func(t *testing.T) {
			f := newTraffic(t, "bridge")
			f.installAs("cnv-bridge", "bridge")
			network := f.bridge("neta", "br"+name, "10.2.0.0/24")
			network["type"] = name
			network["isGateway"] = false // a gateway's MAC is fixed
			delete(network["ipam"].(map[string]any), "routes")
			f.agent.Network("neta", f.json(network))
			f.agent.Ask("neta")
			f.conf["strict"] = true
			f.ok("ADD")
			f.sh(f.host, "ip link add low address 00:00:00:00:00:01 master br"+name+" type veth; ip link show br"+name+" | grep 'ether 00:00:00:00:00:01'")
			defer f.sh(f.host, "ip link del low")
			f.ok("CHECK")
		})
	}
}

// installAs makes a reference plugin available under another name.
func (f *realFixture) installAs(name, plugin string) {
	f.t.Helper()
	dir := f.t.TempDir()
	if err := os.Symlink(filepath.Join(binaries.Plugins(f.t), plugin), filepath.Join(dir, name)); err != nil {
		f.t.Fatal(err)
	}
	f.conf["binDir"] = dir
}
