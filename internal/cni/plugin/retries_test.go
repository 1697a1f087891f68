// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/statedir"
)

// A plugin whose daemon is down fails ADD and DEL for every sandbox that the kubelet tries.
func TestRemovedSandboxFreesItsLeaseWhileDelFails(t *testing.T) {
	r := newFixture(t)
	a := r.startIPAM("neta", "fail", failOn(11, "ADD", "DEL"))
	r.fails(11, "broken", "ADD")
	r.fails(11, "broken", "DEL")
	r.fails(11, "broken", "DEL")
	r.warns("reporting success", "DEL")
	sweep := func() {
		t.Helper()
		if err := os.Chtimes(filepath.Join(r.state, statedir.Sweep, "cid1-eth0"), time.Now(), time.Now()); err != nil {
			t.Fatal(err)
		}
		r.ok("DEL", "CNI_CONTAINERID=cid2")
	}
	sweep()
	r.wantLeased(a, "net1")
	if err := os.Remove(r.netns); err != nil {
		t.Fatal(err)
	}
	sweep()
	r.wantLeased(a)
	if !r.decoded().Attachments[1].Pending() {
		t.Error("the plugin's DEL is no longer retried")
	}
}
