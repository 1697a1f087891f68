// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/statedir"
)

// A plugin whose daemon is down fails ADD and DEL for every sandbox that the kubelet tries.
func TestRemovedSandboxFreesItsLeaseWhileDelFails(t *testing.T) {
	f := newFixture(t)
	a := f.startIPAM("neta", "fail", failOn(11, "ADD", "DEL"))
	f.wantError("ADD", cnierr.TryLater, "broken")
	f.wantError("DEL", cnierr.TryLater, "broken")
	f.wantError("DEL", cnierr.TryLater, "broken")
	f.warns("reporting success", "DEL")
	sweep := func() {
		t.Helper()
		if err := os.Chtimes(filepath.Join(f.state, statedir.Sweep, "cid1-eth0"), time.Now(), time.Now()); err != nil {
			t.Fatal(err)
		}
		f.ok("DEL", "CNI_CONTAINERID=cid2")
	}
	sweep()
	f.wantLeased(a, "net1")
	if err := os.Remove(f.netns); err != nil {
		t.Fatal(err)
	}
	sweep()
	f.wantLeased(a)
	if !f.decoded().Attachments[1].Pending() {
		t.Error("the plugin's DEL is no longer retried")
	}
}
