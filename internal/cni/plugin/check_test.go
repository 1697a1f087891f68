// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import "testing"

func TestCheckFailsOnlyForThePrimaryNetwork(t *testing.T) {
	r := newFixture(t)
	r.conf["strict"] = false
	r.warns("no completed ADD", "CHECK")

	r.nad("default", "neta", r.delegate("pb", "cniVersion", "1.0.0", "fail", failOn(5, "CHECK")))
	r.pod(networks, "neta")
	r.ok("ADD")
	r.warns("network default/neta, interface net1", "CHECK")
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
	r.warns("network default/neta", "CHECK")
	r.conf["strict"] = true
	r.fails(999, "network default/neta", "CHECK")
	r.ok("DEL")
	r.wantGone()
}
