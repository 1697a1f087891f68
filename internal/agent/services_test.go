// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/kube/kubetest"
)

func (r *rig) serviceCIDR(name string, cidrs ...string) {
	r.server.Put(map[string]any{"kind": "ServiceCIDR", "metadata": map[string]any{"name": name, "namespace": ""}, "spec": map[string]any{"cidrs": cidrs}})
}

// plannedRanges starts and deletes a pod, and reports whether its record has exactly these ranges.
func (r *rig) plannedRanges(ranges string) bool {
	r.t.Helper()
	r.add("a", "neta")
	defer r.del("a")
	return strings.Contains(r.read(filepath.Join(r.dir, "state", "attachments", "cid-a-eth0.jsonl")), `"ranges":[`+ranges+`]`)
}

func TestPlansFollowServiceCIDRs(t *testing.T) {
	r := newRig(t)
	r.set("clusterRoutes", []string{"169.254.20.10"})
	r.serviceCIDR("kubernetes", "10.96.0.0/12", "fd96::/108")
	r.server.Apply(r.pod("a", "neta"))
	r.startReady()
	const first = `"169.254.20.10/32","10.96.0.0/12","fd96::/108"`
	if !r.plannedRanges(first) {
		t.Errorf("the plan lacks the ranges %s", first)
	}
	r.serviceCIDR("more", "10.200.0.0/24")
	r.await("a plan has the added range", func() bool { return r.plannedRanges(first + `,"10.200.0.0/24"`) })
}

func TestPlanHasServiceCIDRsBeforeTheirWatchSyncs(t *testing.T) {
	r := newRig(t)
	r.serviceCIDR("kubernetes", "10.96.0.0/12")
	r.server.Apply(r.pod("a", "neta"))
	r.server.Inject(kubetest.Fault{Verb: "watch", Resource: "servicecidrs", Hang: true})
	r.startReady()
	if !r.plannedRanges(`"10.96.0.0/12"`) {
		t.Error("the plan lacks the range 10.96.0.0/12")
	}
}

func TestUnreadableServiceCIDRsOnlyWarn(t *testing.T) {
	const asked = `[{"name":"neta","default-route":["10.2.0.1"]}]`
	r := newRig(t)
	r.server.Apply(r.pod("a", "neta"))
	r.server.Apply(r.pod("b", asked))
	r.server.Inject(kubetest.Fault{Resource: "servicecidrs", Status: 403})
	r.startReady()
	r.add("a", "neta")
	r.cni("ADD", "b", podAnnotations(asked)) // planning is enough; the recording delegates create no link for the route
	r.awaitEvent("Warning QuestionableNetworks default-route also takes the traffic to Services")
	for _, e := range r.server.Events("default") {
		if e.Pod == "a" && e.Type == "Warning" {
			t.Errorf("want no warning for the pod without default-route, got %+v", e)
		}
	}
}
