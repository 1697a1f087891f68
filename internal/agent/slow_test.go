// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestSlowAPIServerOnlyDelaysAPod(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "neta"))
	r.startReady()
	r.server.Inject(kubetest.Fault{Verb: "patch", Name: "web", Delay: 6 * time.Second})
	r.add("web", "neta")
	if got := r.status("web"); len(got) != 2 {
		t.Errorf("the pod started with the status %q", got)
	}
}

func TestPodThatWaitsForTheAPIServerHoldsNoSlot(t *testing.T) {
	for name, request := range map[string]kubetest.Fault{
		"status":  {Verb: "patch", Name: "a"},
		"address": {Verb: "create", Resource: "addressleases"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newIPAMRig(t, "weft-ipam")
			r.set("delegateLimit", 1)
			r.server.Apply(r.pod("plain", ""))
			r.startReady()
			// The API server answers only after another pod has started.
			plain := sync.OnceValue(r.call("ADD", "plain", podAnnotations("")).Run)
			request.Before = func() { plain() }
			r.server.Inject(request)
			r.add("a", "pool")
			if len(r.calls()) != 2 || plain() != nil {
				t.Errorf("the plain pod did not start while the other waited: %v", plain())
			}
		})
	}
}

func TestStuckCleanupIsReportedUntilItEnds(t *testing.T) {
	r := newPolicyRig(t)
	r.startInPod()
	r.add("p", "lan")
	store, err := record.Open(filepath.Join(r.dir, "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(t.Context(), "cid-p-eth0")
	if err != nil {
		t.Fatal(err)
	}
	began := record.UndoPhase(true)
	began.Time = time.Now().Add(-time.Hour)
	primaryGone, hung := journal.Phase{Phase: journal.Undone}, journal.Phase{Phase: journal.Undoing, Item: 1}
	if err := errors.Join(rec.Append(began), rec.Append(primaryGone), rec.Append(hung), rec.Close()); err != nil {
		t.Fatal(err)
	}
	r.awaitOutput(true, "explain pod default/p", "is still being detached from default/lan")
	r.server.Delete("pods", "default", "p")
	const warning = "DEL of network default/lan fails or hangs for 1 stopped pod, such as default/p,"
	r.awaitOutput(false, "doctor --cluster", warning)
	r.awaitOutput(false, "explain pod default/p", "node n1 has not detached the pod from default/lan;")
	r.del("p")
	r.await("the warning to end", func() bool {
		_, out := r.cli(false, "doctor", "--cluster")
		return !strings.Contains(out, warning)
	})
}
