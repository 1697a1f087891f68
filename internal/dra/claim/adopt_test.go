// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/device"
)

// preparedByCilium returns a claim with Cilium's status entry and a pool name without the node.
func preparedByCilium(name, pod, data string, dev int) *resourceapi.ResourceClaim {
	c := newClaim(name, pod, nil, dev)
	c.Status.Allocation.Devices.Results[0].Pool = "sriov-pool"
	c.Status.Devices = []resourceapi.AllocatedDeviceStatus{{
		Driver:      driver,
		Pool:        "sriov-pool",
		Device:      vfName(dev),
		Data:        rawExtension(data),
		NetworkData: &resourceapi.NetworkDeviceData{InterfaceName: "sriov0"},
	}}
	return c
}

func TestAdopt(t *testing.T) {
	r := newRig(t)
	const data = `{"Manager":"SR-IOV","Dev":{"Addr":"0000:03:00.2","PFName":"ens1f0","VFID":0,"KernelIfaceName":"ens1f0v0","New":1},"Config":{"vlan":7}}`
	good := preparedByCilium("c1", "p1", data, 0)
	bad := preparedByCilium("c2", "p2", `{"Manager":"sr-iov","Dev":7}`, 1)
	worse := preparedByCilium("c3", "p3", `{`, 2)
	other := preparedByCilium("c4", "p4", data, 3)
	r.api.add(good, bad, worse, other)
	r.api.set(func() { delete(r.api.pods, "uid-p4") }) // of another node
	r.hw.vlan[vfName(0)] = 7
	r.hw.pod[vfName(0)] = "uid-c1" // it runs

	setups := r.hw.count("setup")
	r.start(t)

	rows := r.rows.OfPod("uid-p1")
	require.Len(t, rows, 1)
	assert.Equal(t, "sriov-pool", rows[0].Pool)
	assert.EqualValues(t, 7, rows[0].Config.VLAN)
	assert.Equal(t, device.SRIOV, rows[0].Manager)
	assert.Equal(t, setups, r.hw.count("setup"), "setups of a device that is in a pod")
	assert.Empty(t, r.rows.OfPod("uid-p4"), "devices of another node's claim")
	assert.Contains(t, r.api.texts(), "ResourceClaim c3: NotRecovered")

	require.NoError(t, r.unprepare(t, good))
	assert.Empty(t, r.hw.pod)
	assert.Empty(t, r.hw.vlans())
	assert.Zero(t, r.api.writes, "status writes")
}

// A device that no manager can decode stays reserved.
func TestDisabledManager(t *testing.T) {
	r := newRig(t)
	r.api.add(preparedByCilium("c1", "p1", `{"Manager":"macvlan","Dev":{"Name":"x"}}`, 0))
	r.start(t)
	rows := r.rows.OfPod("uid-p1")
	if len(rows) != 1 || rows[0].Manager != "macvlan" {
		t.Fatalf("rows: %+v", rows)
	}
	other := newClaim("c2", "p2", nil, 0)
	r.api.add(other)
	if _, ok := errors.AsType[*BusyError](r.prepare(t, other)[other.UID].Err); !ok {
		t.Error("the device is given to another claim")
	}
	var dump bytes.Buffer
	if err := r.rows.Dump(&dump); err != nil || !strings.Contains(dump.String(), `{"Name":"x"}`) && !strings.Contains(dump.String(), `"Name": "x"`) {
		t.Errorf("got the error %v and this dump, want the device x in it: %s", err, dump.String())
	}
}

// An undecodable device does not block pod deletion, and an event reports it.
func TestUnprepareUndecodableDevice(t *testing.T) {
	for data, why := range map[string]string{
		`{"Manager":"macvlan","Dev":{"Name":"x"}}`: `unsupported device manager "macvlan"`,
		`{"Manager":"sr-iov","Dev":{"Addr":7}}`:    "cannot unmarshal number",
	} {
		r := newRig(t)
		c := preparedByCilium("c1", "p1", data, 0)
		other := newClaim("c2", "p2", nil, 0)
		r.api.add(c, other)
		r.start(t)
		if text := r.api.texts(); !strings.Contains(text, "ResourceClaim c1: NotRecovered") || !strings.Contains(text, why) {
			t.Errorf("%s: events at the start: %s", data, text)
		}
		if err := r.unprepare(t, c); err != nil {
			t.Errorf("%s: the pod cannot be deleted: %v", data, err)
		}
		if text := r.api.texts(); !strings.Contains(text, "without restoring its settings") {
			t.Errorf("%s: events: %s", data, text)
		}
		r.mustPrepare(t, other)
	}
}

// The previous driver may have released a claim and left its status entry. The claim is adopted, then
// released once its pod is gone.
func TestAdoptReleasedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2"},"Config":{"vlan":7}}`, 0)
		r.api.add(claim)
		r.api.end(claim)
		r.start(t)
		if len(r.rows.Allocations()) != 1 {
			t.Fatal("the claim was not adopted")
		}
		go r.Run(t.Context())
		wait(2 * orphanGrace)
		if len(r.rows.Allocations()) != 1 {
			t.Fatal("the device was released while its pod was terminating")
		}
		r.api.set(func() {
			delete(r.api.pods, "uid-p1")
			r.api.claims[types.NamespacedName{Namespace: "default", Name: "c1"}].Status.ReservedFor = nil
		})
		wait(2 * lastPause)
		synctest.Wait()
		r.clean(t)
	})
}

// Adopted claims of running pods must not be polled; those pods can run for months.
func TestAdoptedClaimsAreNotPolled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		const claims = vfs
		for i := range claims {
			data := fmt.Sprintf(`{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.%d"}}`, i+2)
			r.api.add(preparedByCilium(fmt.Sprint("c", i), fmt.Sprint("p", i), data, i))
		}
		r.start(t)
		go r.Run(t.Context())
		wait(time.Hour)
		synctest.Wait()
		reads := 0
		r.api.set(func() { reads = r.api.reads })
		if limit := 4 * claims; reads > limit {
			t.Errorf("%d claims are read %d times, want %d at most", claims, reads, limit)
		}
		if rows := r.rows.Allocations(); len(rows) != claims {
			t.Errorf("rows: %v", rows)
		}
	})
}

// Only claims whose pod is gone too are released.
func TestOrphanedClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		gone := basicClaim()
		pod := newClaim("c2", "p2", map[string]string{"net0": `{"vlan":5}`}, 1)
		r.api.add(gone, pod)
		r.mustPrepare(t, gone, pod)
		r.api.remove(gone)
		r.api.remove(pod)
		r.api.set(func() { r.api.pods["uid-p2"] = &corev1.Pod{} })
		r.start(t)
		if len(r.rows.Allocations()) != 2 {
			t.Fatal("freed at once: the kubelet may still be ending the pod")
		}
		go r.Run(t.Context())
		wait(2 * orphanGrace)
		synctest.Wait()
		if diff := cmp.Diff(map[string]int32{vfName(1): 5}, r.hw.vlans()); diff != "" {
			t.Error(diff)
		}
		if rows := r.rows.Allocations(); len(rows) != 1 || rows[0].ClaimUID != pod.UID {
			t.Errorf("rows: %v", rows)
		}
	})
}

func TestAllocatedAndUnknown(t *testing.T) {
	r := newRig(t)
	var log bytes.Buffer
	r.log = &log
	r.api.add(basicClaim())
	r.start(t)
	r.clean(t)
	if n := strings.Count(log.String(), "level=WARN"); n != 1 || !strings.Contains(log.String(), "claim=default/c1 pod_uid=uid-p1 device="+vfName(0)) {
		t.Errorf("%d warnings: %s", n, log.String())
	}
}

// A locked record uses up the sync's deadline. The remaining claims are adopted by a retry.
func TestAdoptRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for i := range vfs {
			data := fmt.Sprintf(`{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.%d"}}`, i+2)
			r.api.add(preparedByCilium(fmt.Sprint("c", i), fmt.Sprint("p", i), data, i))
		}
		rec, err := r.records.Acquire(t.Context(), "uid-c0")
		if err != nil {
			t.Fatal(err)
		}
		r.start(t)
		if err := rec.Close(); err != nil {
			t.Fatal(err)
		}
		go r.Run(t.Context())
		wait(lastPause)
		synctest.Wait()
		if rows := r.rows.Allocations(); len(rows) != vfs {
			t.Errorf("rows: %v", rows)
		}
	})
}

func TestAdoptedClaimKeepsCiliumsLogicalPool(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	claim.Status.Allocation.Devices.Results[0].Pool = node
	claim.Status.Devices = []resourceapi.AllocatedDeviceStatus{{
		Driver: driver,
		Pool:   node,
		Device: vfName(0),
		Data:   rawExtension(`{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2"},"Config":{"vlan":1001},"LogicalPool":"fast","ConsumedCapacity":null}`),
	}}
	r.api.add(claim)
	r.start(t)
	if rows := r.rows.Allocations(); len(rows) != 1 || rows[0].Pool != "fast" {
		t.Errorf("got %+v, want one allocation in pool fast", rows)
	}
}

// ciliumsClaim has VF 0 in VLAN 7 for pod p1.
func ciliumsClaim() *resourceapi.ResourceClaim {
	return preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2"},"Config":{"vlan":7}}`, 0)
}

func TestWhichClaimsAreNotAdopted(t *testing.T) {
	for name, c := range map[string]struct {
		edit   func(*resourceapi.ResourceClaim)
		events string // a regular expression
	}{
		"not allocated":              {func(c *resourceapi.ResourceClaim) { c.Status.Allocation = nil }, "^$"},
		"not reserved":               {func(c *resourceapi.ResourceClaim) { c.Status.ReservedFor = nil }, "NotRecovered.*not reserved for any pod"},
		"an entry of another driver": {func(c *resourceapi.ResourceClaim) { c.Status.Devices[0].Driver = "gpu.example.com" }, "^$"},
		"an entry of another pool":   {func(c *resourceapi.ResourceClaim) { c.Status.Devices[0].Pool = "other" }, "^$"},
		"an entry without a device": {func(c *resourceapi.ResourceClaim) {
			c.Status.Devices[0].Data = rawExtension(`{"Manager":"sr-iov","Dev":null}`)
		}, "NotRecovered.*data.Dev"},
		"another node's pool": {func(c *resourceapi.ResourceClaim) {
			resultOf(c, 0).Pool = "n2/sriov-pool"
			c.Status.Devices[0].Pool = "n2/sriov-pool"
		}, "NotRecovered.*does not belong to node n1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.api.add(ciliumsClaim())
			r.api.edit(ciliumsClaim(), c.edit)

			r.start(t)

			r.clean(t)
			assert.Regexp(t, c.events, r.api.texts())
		})
	}
}

func TestUnpreparedClaimOfAFinishedPodIsNotAdopted(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, basicClaim())
	r.api.pods["uid-p1"].Status.Phase = corev1.PodSucceeded
	require.NoError(t, r.unprepare(t, c))

	r.start(t)

	r.clean(t)
}

func TestAdoptedDeviceStaysWithItsRunningPodAndName(t *testing.T) {
	r := newRig(t)
	c := ciliumsClaim()
	r.api.add(c)
	r.api.share(c, "waiting", "p1")
	r.api.pods["uid-p1"].Status.Phase = corev1.PodRunning
	r.hw.pod[vfName(0)] = string(c.UID)

	r.start(t)
	r.mustPrepare(t, c)

	assert.Len(t, r.rows.OfPod("uid-p1"), 1)
	assert.Equal(t, c.Status.Devices[0].NetworkData, r.api.devices(c)[0].NetworkData)
}

func TestClaimsOfAnotherDriverNameAreAdoptedOnceItIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const renamed = "net.example.com"
		r := newRig(t)
		c := ciliumsClaim()
		resultOf(c, 0).Driver = renamed
		c.Status.Devices[0].Driver = renamed
		r.api.add(c)

		r.Plugin(renamed)
		r.runFor(t, time.Second)

		assert.Len(t, r.rows.OfPod("uid-p1"), 1)
	})
}

func TestClaimIsNotTakenForAbandoned(t *testing.T) {
	for name, change := range map[string]func(*rig, *resourceapi.ResourceClaim){
		"its pod is on the node": func(r *rig, c *resourceapi.ResourceClaim) { r.api.add(c) },
		"the pods are unknown":   func(r *rig, _ *resourceapi.ResourceClaim) { r.api.podsErr = errInjected },
		"it was never prepared":  func(_ *rig, c *resourceapi.ResourceClaim) { c.Status.Devices = nil },
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			r := newRig(t)
			c := ciliumsClaim()
			change(r, c)

			r.AdoptAbandoned(c, driver)
			r.runFor(t, time.Second)

			r.clean(t)
		})
	}
}

func TestAbandonedClaimThatIsPreparedMeanwhileStaysWithItsNewPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.AdoptAbandoned(ciliumsClaim(), driver)
		r.prepared(t, claimInVLAN("c1", "p2", 9, 0))

		r.runFor(t, time.Second)

		assert.Len(t, r.rows.OfPod("uid-p2"), 1)
		assert.Equal(t, map[string]int32{vfName(0): 9}, r.hw.vlans())
	})
}

func TestClaimThatWeftReleasesIsNotAdoptedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		c.Status.Devices = r.api.devices(c)
		r.api.remove(c)

		r.AdoptAbandoned(c, driver)
		require.NoError(t, r.unprepare(t, c))
		r.runFor(t, time.Second)

		r.clean(t)
	})
}

func TestAdoptedClaimIsReleasedOnlyIfItsPodHasSurelyEnded(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*cluster)
		devices int
	}{
		"the pod has finished": {devices: 0, change: func(api *cluster) {
			clear(api.claims)
			api.pods["uid-p1"].Status.Phase = corev1.PodSucceeded
		}},
		"the pods are unknown": {devices: 1, change: func(api *cluster) {
			clear(api.claims)
			api.podsErr = errInjected
		}},
		"the claim is still reserved for the pod": {devices: 1, change: func(api *cluster) { clear(api.pods) }},
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			r := newRig(t)
			r.api.add(ciliumsClaim())
			r.start(t)

			c.change(r.api)
			r.runFor(t, 2*orphanGrace)

			assert.Len(t, r.rows.Allocations(), c.devices)
		})
	}
}
