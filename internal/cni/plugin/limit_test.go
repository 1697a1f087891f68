// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/slots"
)

func TestSlowNetworkDoesNotBlockOtherPods(t *testing.T) {
	const waiting = 8
	r := newFixture(t)
	r.nad("default", "neta", r.delegate("pb", "cniVersion", "1.0.0", "block", r.block("ADD")))
	r.pod(networks, "neta")
	var wg sync.WaitGroup
	defer wg.Wait()
	defer r.unblock()
	for i := range waiting {
		cmd := r.command("ADD", fmt.Sprintf("CNI_CONTAINERID=slow%d", i))
		wg.Go(func() {
			if a := r.finish(cmd); a.status != 0 {
				t.Errorf("ADD: %s", a.stdout)
			}
		})
	}
	eventually.True(t, "all slow plugins to start", func() bool { return len(r.started()) == 2*waiting })
	r.pod()
	r.ok("ADD")
	r.ok("DEL")
}

func TestOnlyAnExplicitLimitIsHard(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	delete(r.conf, "manifests")
	r.conf["agentSocket"] = filepath.Join(r.dir, "no.sock")
	r.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": map[string]string{}}
	pool, err := slots.Open(r.state, 0)
	if err != nil {
		t.Fatal(err)
	}
	usage, err := slots.ReadUsage(r.state, 0)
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
	r.ok("ADD")
	r.ok("DEL")
	r.wantCalls("pa ADD eth0", "pa DEL eth0")

	r.conf["delegateLimit"], r.conf["timeout"] = usage.Limit, "2s"
	r.fails(11, "timed out waiting for other CNI plugin calls", "ADD")
	r.wantCalls()
	r.wantClean()
}
