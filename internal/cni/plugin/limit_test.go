// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/slots"
)

func TestSlowNetworkDoesNotBlockOtherPods(t *testing.T) {
	const waiting = 8
	f := newFixture(t)
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "block", f.block("ADD")))
	f.pod(networks, "neta")
	var wg sync.WaitGroup
	defer wg.Wait()
	defer f.unblock()
	for i := range waiting {
		cmd := f.command("ADD", fmt.Sprintf("CNI_CONTAINERID=slow%d", i))
		wg.Go(func() {
			if a := f.finish(cmd); a.status != 0 {
				t.Errorf("ADD: %s", a.stdout)
			}
		})
	}
	eventually.True(t, "all slow plugins to start", func() bool { return len(f.started()) == 2*waiting })
	f.pod()
	f.ok("ADD")
	f.ok("DEL")
}

func TestOnlyAnExplicitLimitIsHard(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	delete(f.conf, "manifests")
	f.conf["agentSocket"] = filepath.Join(f.dir, "no.sock")
	f.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": map[string]string{}}
	pool, err := slots.Open(f.state, 0)
	if err != nil {
		t.Fatal(err)
	}
	usage, err := slots.ReadUsage(f.state, 0)
	if err != nil {
		t.Fatal(err)
	}
	for range usage.Limit {
		slot, err := pool.Take(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		defer slots.Release(slot)
	}
	f.ok("ADD")
	f.ok("DEL")
	f.wantCalls("pa ADD eth0", "pa DEL eth0")

	f.conf["delegateLimit"] = usage.Limit
	f.conf["timeout"] = "2s"
	f.wantError("ADD", cnierr.TryLater, "timed out waiting for other CNI plugin calls")
	f.wantCalls()
	f.wantClean()
}
