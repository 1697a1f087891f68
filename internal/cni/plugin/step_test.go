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
	r := newFixture(t)
	socket := filepath.Join(r.dir, "agent.sock")
	listener := listenAt(t, socket)
	defer listener.Close()
	var handedOver []string
	go serveAgent(listener, claimed{r: r, got: &handedOver})
	delete(r.conf, "manifests")
	r.conf["agentSocket"] = socket
	r.conf["timeout"] = shortTimeout
	r.conf["delegates"] = slices.Repeat([]any{r.delegate("pa", "cniVersion", "1.0.0", "name", "defnet", "sleep", slowADD())}, 4)
	r.ok("ADD")
	if !slices.Contains(handedOver, "pa ADD net3") {
		t.Errorf("the hand-over saw %q, want all four networks", handedOver)
	}
}

func TestHungNetworkBlocksNoOtherHotPlug(t *testing.T) {
	t.Parallel()
	r, agent := newPlugged(t, "", map[string]map[string]any{
		"neta": {"sleep": map[string]any{"ADD": "10m"}, "ipam": map[string]any{"type": "whereabouts"}},
	})
	r.conf["timeout"] = shortTimeout
	agent.Ask("neta,netb")
	answer := r.wantOutcome(r.applyCommand(apply.Plug), apply.Done)
	r.wantCalls("pb ADD net1", "pb DEL net1", "pc ADD net2")
	if len(answer.Attached) != 1 || len(answer.Failed) != 1 || !strings.Contains(answer.Failed[0], `its IPAM plugin is "whereabouts"`) {
		t.Errorf("got %+v, want netb attached, and an error that names neta's IPAM plugin", answer)
	}
}

func TestSlowNetworksAreUnplugged(t *testing.T) {
	t.Parallel()
	r, agent := newPlugged(t, "neta,neta,neta,neta", map[string]map[string]any{"neta": {"sleep": map[string]any{"DEL": "2s"}}})
	r.conf["timeout"] = shortTimeout
	agent.Ask("")
	if answer := r.wantOutcome(r.applyCommand(apply.Plug), apply.Done); len(answer.Detached) != 4 {
		t.Errorf("got %+v, want four networks detached", answer)
	}
}

func TestErrorNamesAnOutsideIPAMPlugin(t *testing.T) {
	for ipam, want := range map[string]bool{"whereabouts": true, "spiderpool": true, "host-local": false} {
		r := newFixture(t)
		r.nad("default", "neta", r.delegate("pb", "cniVersion", "1.0.0", "fail", failOn(999, "ADD"), "ipam", map[string]any{"type": ipam}))
		r.pod(networks, "neta")
		if e := r.fails(999, "broken", "ADD"); strings.Contains(e.Msg, ipam) != want {
			t.Errorf("got %q; should it name %s: %t", e.Msg, ipam, want)
		}
	}
}

func TestRepairsADDHasItsOwnTimeout(t *testing.T) {
	r := newTraffic(t, "bridge")
	r.agent.Ask("other")
	r.ok("ADD")
	r.sh(r.ns, "ip link del net1")
	// DEL and ADD each need two thirds of the timeout.
	wrapper := filepath.Join(r.conf["binDir"].(string), "macvlan")
	r.write(wrapper, "#!/bin/sh\nsleep 6\nexec "+filepath.Join(binaries.Plugins(t), "macvlan")+"\n")
	if err := os.Chmod(wrapper, 0o755); err != nil {
		t.Fatal(err)
	}
	r.conf["timeout"] = "9s"
	r.repair(r.lost("net1"), apply.Done, "")
	if _, restored := r.link("net1"); !restored {
		t.Error("net1 is still missing")
	}
}
