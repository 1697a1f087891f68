// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/host/kernel"
)

func nameOfClaim(c *resourceapi.ResourceClaim) types.NamespacedName {
	return types.NamespacedName{Namespace: c.Namespace, Name: c.Name}
}

// share reserves a claim for the pods.
func (cl *cluster) share(c *resourceapi.ResourceClaim, pods ...string) {
	cl.set(func() {
		status := &cl.claims[nameOfClaim(c)].Status
		status.ReservedFor = nil
		for _, pod := range pods {
			status.ReservedFor = append(status.ReservedFor, resourceapi.ResourceClaimConsumerReference{Resource: "pods", Name: pod, UID: types.UID("uid-" + pod)})
			cl.pods[types.UID("uid-"+pod)] = &corev1.Pod{}
		}
	})
}

// A shared claim moves to the next pod with its settings, and the transfer survives a restart.
func TestPassOn(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := vfClaim()
	tn.api.add(c)
	tn.mustPrepare(t, c)
	first := c.Status.ReservedFor[0].UID
	tn.kernel.AddNamespace("/run/netns/s1")
	if _, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: string(first), ID: "s1", Namespace: "/run/netns/s1"}); err != nil {
		t.Fatal(err)
	}

	pass := func() {
		t.Helper()
		tn.PassOn(nameOfClaim(c), c.UID, first, "uid-p2")
		tn.remote.process(t.Context(), passKey(c.UID))
	}
	for _, pods := range [][]string{{"p1"}, {"p1", "p2"}, {}} { // not reserved for p2, or still reserved for p1
		tn.api.share(c, pods...)
		pass()
		if rows := tn.rows.OfPod(first); len(rows) != 1 {
			t.Fatalf("reserved for %v: rows of the first pod: %v", pods, rows)
		}
	}

	tn.api.share(c, "p2")
	pass()
	pass()
	tn.start(t)
	if rows := tn.rows.OfPod("uid-p2"); len(rows) != 1 || len(tn.rows.Allocations()) != 1 {
		t.Fatalf("rows: %v", tn.rows.Allocations())
	}

	tn.kernel.AddNamespace("/run/netns/s2")
	if _, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: "uid-p2", ID: "s2", Namespace: "/run/netns/s2"}); err != nil {
		t.Fatal(err)
	}
	if _, err := tn.kernel.Link(kernel.Namespace{Path: "/run/netns/s2"}, "sriov0"); err != nil {
		t.Error(err)
	}
	if vf, err := tn.kernel.VF(pf, 0); err != nil || vf.VLAN != 1001 {
		t.Errorf("VF() = %+v, %v; want VLAN 1001", vf, err)
	}

	if err := tn.unprepare(t, c); err != nil {
		t.Fatal(err)
	}
	if vf, err := tn.kernel.VF(pf, 0); err != nil || vf.VLAN != 0 {
		t.Errorf("freed: %+v, %v", vf, err)
	}
}

func TestRecreatedClaimDoesNotPassOnTheOldDevices(t *testing.T) {
	r := newRig(t)
	old := basicClaim()
	recreated := newClaim("c1", "p2", nil, 1)
	recreated.UID = "uid-recreated"
	r.api.add(old)
	r.mustPrepare(t, old)
	r.api.add(recreated)
	r.PassOn(nameOfClaim(old), old.UID, "uid-p1", "uid-p2")
	r.remote.process(t.Context(), passKey(old.UID))
	if rows := r.rows.OfPod("uid-p2"); len(rows) > 0 {
		t.Errorf("the new claim's pod has %v, want no device of the old claim", rows)
	}
}

// An adopted claim is not an orphan while another pod on the node waits for it.
func TestAdoptedSharedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2"}}`, 0)
		r.api.add(c)
		r.api.end(c)
		r.start(t)
		r.api.share(c, "p2")
		r.api.set(func() { delete(r.api.pods, "uid-p1") })
		go r.Run(t.Context())
		wait(2 * orphanGrace)
		synctest.Wait()
		if len(r.rows.Allocations()) != 1 {
			t.Error("the device was released, so the second pod would start without it")
		}
	})
}

func TestLateRequestToPassOnLeavesTheDevicesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, claimInVLAN("c1", "p2", 5, 0))
		r.api.share(c, "p2", "p3")
		go r.Run(t.Context())

		for _, to := range []types.UID{"uid-p2", "uid-p3"} {
			r.PassOn(nameOfClaim(c), c.UID, "uid-p1", to)
			wait(time.Second)

			assert.Len(t, r.rows.OfPod("uid-p2"), 1, "to %s", to)
			assert.Equal(t, 1, r.hw.count("setup"), "to %s", to)
		}
	})
}

func TestHalfReleasedClaimIsNotPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, claimInVLAN("c1", "p1", 5, 0, 1))
		r.hw.fault["free "+vfName(0)] = errInjected
		require.Error(t, r.unprepare(t, c))
		clear(r.hw.fault)
		r.api.share(c, "p2")

		r.PassOn(nameOfClaim(c), c.UID, "uid-p1", "uid-p2")
		r.runFor(t, lastPause)

		r.clean(t)
	})
}

func TestRequestToPassOnIsNotLostWhileAnotherRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		r.api.share(c, "p3")
		r.api.latency = 2 * time.Second
		r.PassOn(nameOfClaim(c), c.UID, "uid-p1", "uid-p2")
		r.runFor(t, time.Second)

		r.PassOn(nameOfClaim(c), c.UID, "uid-p1", "uid-p3")
		wait(lastPause)

		assert.Len(t, r.rows.OfPod("uid-p3"), 1)
	})
}

func TestTransferCarriesNoSettingFromAnEarlierBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.hw.vlan[vfName(0)] = 77
		c := r.prepared(t, basicClaim())
		r.api.share(c, "p2")
		r.hw.fault["setup "+vfName(0)] = errInjected
		r.PassOn(nameOfClaim(c), c.UID, "uid-p1", "uid-p2")
		ctx, stop := context.WithTimeout(t.Context(), firstPause/2)
		defer stop()
		require.NoError(t, r.Run(ctx))
		require.Equal(t, 2, r.hw.count("setup"), "one for each pod")

		r.hw.fault = map[string]error{"inspect " + vfName(0): errInjected}
		r.reboot(t)

		r.api.share(c, "p3")
		r.PassOn(nameOfClaim(c), c.UID, "uid-p2", "uid-p3")
		r.runFor(t, 0)
		r.hw.set(func() { clear(r.hw.fault) })
		wait(lastPause)
		require.NoError(t, r.unprepare(t, c))

		r.clean(t)
	})
}
