// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/ipam/lease"
)

func (r *rig) editPool(keys map[string]any) {
	keys["type"], keys["range"] = "weft-ipam", "10.9.0.0/30"
	r.server.Apply(r.nad("pool", map[string]any{"cniVersion": "1.0.0", "type": "addressed", "ipam": keys}))
}

func TestRunningPodIsLeasedInNewSpace(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.startReady()
	r.add("a", "pool")
	r.editPool(map[string]any{"network_name": "vlan10"})
	renamed := func() string {
		return r.json(r.server.Object("addressleases", "", lease.Name("vlan10", netip.MustParseAddr(lowAddress))))
	}
	r.await("pod a holds its address in the new space", func() bool { return strings.Contains(renamed(), "uid-a") })
	r.del("a")
	r.await("the lease in the new space is released", func() bool { return renamed() == "null" })
	r.awaitHolder(lowAddress, "")
}

func TestOldSpaceProtectsPodOfAnotherNode(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	far := lease.Object("", "default/pool", netip.MustParseAddr(lowAddress), lease.Holder{Node: "n2", Token: "t", Pod: lease.Reference{Namespace: "default", Name: "far"}})
	r.server.Put(map[string]any{"kind": "AddressLease", "metadata": map[string]any{"name": far.Name, "namespace": ""}, "spec": far.Spec})
	r.editPool(map[string]any{"network_name": "vlan10"})
	r.startReady()
	r.add("a", "pool")
	r.awaitEvent("Add net1 [" + highAddress + "/30]")
}

func TestAddressFromAnotherIPAMIsLeasedAfterSwitch(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.plugin("fixed", `echo '{"cniVersion":"1.0.0","ips":[{"address":"`+lowAddress+`/30"}]}'`)
	r.server.Apply(r.nad("pool", map[string]any{"cniVersion": "1.0.0", "type": "fixed"}))
	r.startReady()
	r.add("a", "pool")
	r.editPool(map[string]any{})
	r.awaitHolder(lowAddress, "a")

	r.kill() // the token is derived from the record, so it outlives the agent
	r.startReady()
	r.add("b", "pool")
	r.awaitEvent("Add net1 [" + highAddress + "/30]")
	r.awaitHolder(lowAddress, "a")
	r.del("a")
	r.awaitHolder(lowAddress, "")
}

func (r *rig) plugin(name, script string) {
	r.t.Helper()
	binDir := r.config["cni"].(map[string]any)["binDir"].(string)
	if err := os.WriteFile(filepath.Join(binDir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
		r.t.Fatal(err)
	}
}
