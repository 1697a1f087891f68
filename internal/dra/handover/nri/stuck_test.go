// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nri_test

import (
	"slices"
	"testing"
	"time"

	"github.com/containerd/nri/pkg/api"

	"github.com/weftnet/weft/internal/dra/handover"
)

func TestFollowsRuntimeTimeout(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	start := time.Now()
	if err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: pod("s1", "/run/netns/a")}); err != nil {
		t.Fatal(err)
	}
	r.until("attach p1 s1 /run/netns/a")
	const overtime = time.Minute
	if deadline := r.handover.deadline.Add(-overtime); deadline.Before(start.Add(runtimeTimeout/2)) || time.Until(deadline) > runtimeTimeout*3/4 {
		t.Errorf("Attach had %s of the runtime's %s", deadline.Sub(start), runtimeTimeout)
	}
}

// A stopped sandbox is not reported. A link that left its pod is, but containers still start.
func TestMissingDeviceReports(t *testing.T) {
	r := newRig(t)
	r.handover.errs["old"], r.handover.errs["s1"] = handover.ErrSandboxGone, handover.ErrLinkLeft
	rt, _ := r.runtime(pod("old", "/run/netns/gone"))
	r.until("attach p1 old /run/netns/gone yields", "detach old")
	_, err := rt.CreateContainer(t.Context(), &api.CreateContainerRequest{Pod: pod("s1", "/run/netns/a"), Container: &api.Container{Id: "c1", PodSandboxId: "s1"}})
	r.stop()
	if err != nil || !slices.Equal(r.without, []string{"ns/pod: " + handover.ErrLinkLeft.Error()}) {
		t.Errorf("got error %v and reports %q", err, r.without)
	}
}
