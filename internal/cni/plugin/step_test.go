// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/test/binaries"
)

// slowADD makes a delegate need a third of the timeout that shortTimeout sets.
func slowADD() map[string]any { return map[string]any{"ADD": "2s"} }

const shortTimeout = "6s"

func TestSlowNetworksAttachAndDevicesFollow(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	socket := filepath.Join(f.dir, "agent.sock")
	listener := listenAt(t, socket)
	defer listener.Close()
	var handedOver []string
	go serveAgent(listener, claimed{r: f, got: &handedOver})
	delete(f.conf, "manifests")
	f.conf["agentSocket"] = socket
	f.conf["timeout"] = shortTimeout
	f.conf["delegates"] = slices.Repeat([]any{f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet", "sleep", slowADD())}, 4)
	f.ok("ADD")
	if !slices.Contains(handedOver, "pa ADD net3") {
		t.Errorf("the hand-over saw %q, want all four networks", handedOver)
	}
}

func TestHungNetworkBlocksNoOtherHotPlug(t *testing.T) {
	t.Parallel()
	f, agent := newPlugged(t, "", map[string]map[string]any{
		"neta": {"sleep": map[string]any{"ADD": "10m"}, "ipam": map[string]any{"type": "whereabouts"}},
	})
	f.conf["timeout"] = shortTimeout
	agent.Ask("neta,netb")
	res := f.wantOutcome(f.applyCommand(apply.Plug), apply.Done)
	f.wantCalls("pb ADD net1", "pb DEL net1", "pc ADD net2")
	if len(res.Attached) != 1 || len(res.Failed) != 1 || !strings.Contains(res.Failed[0], `its IPAM plugin is "whereabouts"`) {
		t.Errorf("got %+v, want netb attached, and an error that names neta's IPAM plugin", res)
	}
}

func TestSlowNetworksAreUnplugged(t *testing.T) {
	t.Parallel()
	f, agent := newPlugged(t, "neta,neta,neta,neta", map[string]map[string]any{"neta": {"sleep": map[string]any{"DEL": "2s"}}})
	f.conf["timeout"] = shortTimeout
	agent.Ask("")
	if res := f.wantOutcome(f.applyCommand(apply.Plug), apply.Done); len(res.Detached) != 4 {
		t.Errorf("got %+v, want four networks detached", res)
	}
}

func TestErrorNamesAnOutsideIPAMPlugin(t *testing.T) {
	for ipam, want := range map[string]bool{"whereabouts": true, "spiderpool": true, "host-local": false} {
		f := newFixture(t)
		f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "fail", failOn(999, "ADD"), "ipam", map[string]any{"type": ipam}))
		f.pod(networks, "neta")
		if e := f.wantError("ADD", pluginInternal, "broken"); strings.Contains(e.Msg, ipam) != want {
			t.Errorf("got %q; should it name %s: %t", e.Msg, ipam, want)
		}
	}
}

func TestRepairsADDHasItsOwnTimeout(t *testing.T) {
	f := newTraffic(t, "bridge")
	f.agent.Ask("other")
	f.ok("ADD")
	f.sh(f.ns, "ip link del net1")
	// DEL and ADD each need two thirds of the timeout.
	wrapper := filepath.Join(f.conf["binDir"].(string), "macvlan")
	f.write(wrapper, "#!/bin/sh\nsleep 6\nexec "+filepath.Join(binaries.Plugins(t), "macvlan")+"\n")
	if err := os.Chmod(wrapper, 0o755); err != nil {
		t.Fatal(err)
	}
	f.conf["timeout"] = "9s"
	f.repair(f.lost("net1"), apply.Done, "")
	if _, restored := f.link("net1"); !restored {
		t.Error("net1 is still missing")
	}
}
