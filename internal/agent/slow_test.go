// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"sync"
	"testing"
	"time"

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
