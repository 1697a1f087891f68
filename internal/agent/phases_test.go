// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
)

func TestWorkingInterfacesAreShownAsDone(t *testing.T) {
	r := newLossRig(t, "macvlan", "host-local")
	awaitDone := func(when string, want ...string) {
		t.Helper()
		r.await("every interface to be done "+when, func() bool {
			answer, err := r.debug().Pods(t.Context(), "default", "p")
			if err != nil {
				t.Fatal(err)
			}
			var done []string
			for _, s := range answer.Pods[0].Sandboxes {
				for _, a := range s.Attachments {
					if a.Phase == debug.PhaseDone {
						done = append(done, a.Interface)
					}
				}
			}
			return slices.Equal(done, want)
		})
	}
	r.attach()
	r.onHost(delLAN + "; " + addMaster)
	r.awaitRepair(1)
	awaitDone("after a repair", "eth0", "net1")
	r.server.Annotate("default", "p", networksKey, "lan, lan@more")
	awaitDone("after a hot-plug", "eth0", "net1", "more")
	r.server.Annotate("default", "p", networksKey, "lan")
	awaitDone("after an unplug", "eth0", "net1")
}
