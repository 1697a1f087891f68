// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"strings"
	"testing"
)

// The plugin stands in for a segment on which another host has the lowest address.
func TestProbeByDefaultAvoidsAnotherHost(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.config["ipam"].(map[string]any)["probe"] = true
	binDir := r.config["cni"].(map[string]any)["binDir"].(string)
	r.plugin("addressed", `conf=$(cat)
case "$CNI_COMMAND $conf" in ADD*`+lowAddress+`/*'"probe":true'*)
	echo '{"code":999,"msg":"IPAM failed: address `+lowAddress+` is already used by the host with MAC 02:00:00:00:00:02"}'; exit 1
esac
echo "$conf" | `+binDir+`/weft-ipam`)
	r.editPool(map[string]any{"probe": false})
	r.startReady()
	r.add("a", "pool")
	r.awaitHolder(lowAddress, "a")
	r.del("a")
	r.awaitHolder(lowAddress, "")

	r.editPool(map[string]any{})
	r.kill()
	r.startReady()
	r.addFails("b", 11, "the next attempt gets another address")
	r.awaitEvent("already used by the host with MAC 02:00:00:00:00:02")
	r.add("b", "pool")
	r.awaitHolder(highAddress, "b")
	if l := r.json(r.server.Object("addressleases", "", leaseName(lowAddress))); !strings.Contains(l, "02:00:00:00:00:02") || strings.Contains(l, "uid-b") {
		t.Errorf("got %s, want a lease for the other host", l)
	}
}
