// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/weftnet/weft/internal/dra/device"
)

// prepare calls PrepareResourceClaims with the API server's copies.
func (r *rig) prepare(t testing.TB, claims ...*resourceapi.ResourceClaim) map[types.UID]kubeletplugin.PrepareResult {
	t.Helper()
	fresh := make([]*resourceapi.ResourceClaim, 0, len(claims))
	for _, c := range claims {
		r.api.set(func() {
			fresh = append(fresh, r.api.claims[types.NamespacedName{Namespace: c.Namespace, Name: c.Name}].DeepCopy())
		})
	}
	results, err := r.plugin.PrepareResourceClaims(t.Context(), fresh)
	if err != nil || len(results) != len(claims) {
		t.Fatalf("prepare: got %v, %v; want %d results", results, err, len(claims))
	}
	return results
}

func (r *rig) mustPrepare(t testing.TB, claims ...*resourceapi.ResourceClaim) {
	t.Helper()
	for uid, result := range r.prepare(t, claims...) {
		if result.Err != nil {
			t.Fatalf("claim %s: %v", uid, result.Err)
		}
	}
}

func (r *rig) unprepare(t testing.TB, c *resourceapi.ResourceClaim) error {
	t.Helper()
	results, err := r.plugin.UnprepareResourceClaims(t.Context(), []kubeletplugin.NamespacedObject{
		{UID: c.UID, Namespace: c.Namespace, Name: c.Name},
	})
	if err != nil || len(results) != 1 {
		t.Fatalf("unprepare: got %v, %v; want one result", results, err)
	}
	return results[c.UID]
}

// clean fails if any claim state remains.
func (r *rig) clean(t testing.TB) {
	t.Helper()
	if vlans := r.hw.vlans(); len(vlans) > 0 {
		t.Errorf("VLANs are left: %v", vlans)
	}
	if rows := r.rows.Allocations(); len(rows) > 0 {
		t.Errorf("rows are left: %v", rows)
	}
	files, err := os.ReadDir(filepath.Join(r.dir, "devices"))
	if err != nil || len(files) > 0 {
		t.Errorf("records are left: %v, %v", files, err)
	}
	if len(r.reservations.byClaim) > 0 || len(r.reservations.notReady) > 0 {
		t.Errorf("reservations remain: %v, %v", r.reservations.byClaim, r.reservations.notReady)
	}
}

func TestPrepareAsSpecified(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	foreign := resourceapi.AllocatedDeviceStatus{Driver: "gpu.example.com", Pool: "gpus", Device: "gpu0"}
	claim.Status.Devices = []resourceapi.AllocatedDeviceStatus{foreign}
	r.api.add(claim)

	result := r.prepare(t, claim)[claim.UID]
	require.NoError(t, result.Err)
	want := []kubeletplugin.Device{{Requests: []string{"net0"}, PoolName: "n1/sriov-pool", DeviceName: vfName(0)}}
	want[0].Metadata = &kubeletplugin.DeviceMetadata{
		Attributes:  map[string]resourceapi.DeviceAttribute{"pool": {StringValue: new("sriov-pool")}, "deviceManager": {StringValue: new("sr-iov")}},
		NetworkData: &resourceapi.NetworkDeviceData{InterfaceName: "sriov0", HardwareAddress: mac(0).String()},
	}
	assert.Equal(t, want, result.Devices)
	assert.Equal(t, map[string]int32{vfName(0): 1001}, r.hw.vlans())

	devices := r.api.devices(claim)
	require.Len(t, devices, 2)
	assert.Equal(t, foreign, devices[0])
	got := devices[1]
	data := devices[1].Data
	got.Data = nil
	assert.Empty(t, cmp.Diff(resourceapi.AllocatedDeviceStatus{
		Driver:      driver,
		Pool:        "n1/sriov-pool",
		Device:      vfName(0),
		Conditions:  []metav1.Condition{{Type: "Ready", Status: "True", Reason: "Ready", Message: "Device is ready", ObservedGeneration: 1}},
		NetworkData: &resourceapi.NetworkDeviceData{InterfaceName: "sriov0", HardwareAddress: "02:00:00:00:00:00"},
	}, got, cmpopts.IgnoreTypes(metav1.Time{})))
	const wantData = `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2","Driver":"mlx5_core","Vendor":"0x15b3","DeviceID":"0x101e","PFName":"ens1f0","VFID":0,"KernelIfaceName":"ens1f0v0"},"Config":{"podIfName":"sriov0","vlan":1001},"Saved":{"VLAN":0}}`
	assert.Equal(t, wantData, string(data.Raw))

	rows := r.rows.OfPod("uid-p1")
	require.Len(t, rows, 1)
	assert.Equal(t, "sriov-pool", rows[0].Pool)
	assert.Equal(t, claim.UID, rows[0].ClaimUID)
	assert.Equal(t, "default/c1", rows[0].Claim.String())
	assert.EqualValues(t, 1001, rows[0].Config.VLAN)

	// A repeated call changes nothing.
	calls := r.hw.count("setup") + r.hw.count("inspect")
	assert.Equal(t, 1, r.api.writes, "status writes")
	r.mustPrepare(t, claim)
	assert.Equal(t, calls, r.hw.count("setup")+r.hw.count("inspect"))
	assert.Equal(t, 1, r.api.writes, "status writes after a repeat")

	for range 2 {
		require.NoError(t, r.unprepare(t, claim))
	}
	r.clean(t)
	assert.Len(t, r.api.devices(claim), 2, "only the API server removes a status entry")
	assert.NotZero(t, r.hw.count("return"), "returns of the links to the host")
}

func TestPrepareRollsBack(t *testing.T) {
	for _, call := range []string{"setup", "inspect"} {
		r := newRig(t)
		r.hw.fault[call+" "+vfName(1)] = errors.New("PF says no")
		claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
		r.api.add(claim)

		err := r.prepare(t, claim)[claim.UID].Err
		require.ErrorContains(t, err, "request net1: device "+vfName(1), call)
		require.ErrorContains(t, err, "PF says no", call)
		r.clean(t)
		assert.Empty(t, r.api.devices(claim), call)
		assert.Contains(t, r.api.texts(), "Pod p1: PrepareFailed", call)

		delete(r.hw.fault, call+" "+vfName(1))
		r.mustPrepare(t, claim)
	}
}

func TestPrepareRefusesADeviceUntilItIsFree(t *testing.T) {
	r := newRig(t)
	first := basicClaim()
	second := newClaim("c2", "p2", nil, 0)
	r.api.add(first, second)
	r.mustPrepare(t, first)
	err := r.prepare(t, second)[second.UID].Err
	if _, ok := errors.AsType[*BusyError](err); !ok || !strings.Contains(err.Error(), "default/c1") {
		t.Fatalf("got %v", err)
	}
	if err := r.unprepare(t, first); err != nil {
		t.Fatal(err)
	}
	r.mustPrepare(t, second)
}

// A podIfName that equals another claim's host name is rejected before any change, in either order.
func TestPrepareNamesOfTwoClaims(t *testing.T) {
	asks := func(pod string) *resourceapi.ResourceClaim {
		return newClaim("asks", pod, map[string]string{"net0": `{"podIfName":"ens1f0v1"}`}, 0)
	}
	keeps := newClaim("keeps", "p1", nil, 1)

	for _, c := range []struct {
		name          string
		first, second *resourceapi.ResourceClaim
		want          string
	}{
		{"requested second", keeps, asks("p1"), `claim default/asks: request net0: device 0000-03-00-2: podIfName "ens1f0v1": claim default/keeps (device 0000-03-00-3) of the same pod keeps the same name from the host`},
		{"kept second", asks("p1"), keeps, `claim default/keeps: request net0: device 0000-03-00-3: name in the pod "ens1f0v1": claim default/asks (device 0000-03-00-2) of the same pod requests the same name; set a different podIfName on one of them`},
		{"of two pods", keeps, asks("p2"), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.api.add(c.first, c.second)
			r.mustPrepare(t, c.first)

			err := r.prepare(t, c.second)[c.second.UID].Err
			if (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
				t.Fatalf("got %v", err)
			}
			if c.want == "" {
				return
			}

			if n := r.hw.count("inspect"); n != 1 {
				t.Errorf("%d devices were inspected", n)
			}
			if err := r.unprepare(t, c.first); err != nil {
				t.Fatal(err)
			}
			r.mustPrepare(t, c.second)
		})
	}
}

// After a failed rollback the device stays reserved, although it has no row.
func TestPrepareThatCannotBeUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
		other := newClaim("c2", "p2", nil, 0)
		r.api.add(claim, other)
		r.hw.fault["setup "+vfName(1)] = errors.New("no")
		r.hw.fault["free "+vfName(0)] = errors.New("PF is gone")
		if err := r.prepare(t, claim)[claim.UID].Err; err == nil || !strings.Contains(err.Error(), "PF is gone") {
			t.Fatal(err)
		}
		if rows := r.rows.Allocations(); len(rows) > 0 {
			t.Errorf("rows: %v", rows)
		}
		if _, ok := errors.AsType[*BusyError](r.prepare(t, other)[other.UID].Err); !ok {
			t.Error("the device is given to another claim")
		}
		go r.Run(t.Context())
		wait(time.Minute)
		if len(r.hw.vlans()) == 0 {
			t.Fatal("the device was released despite the failure")
		}
		r.hw.set(func() { clear(r.hw.fault) })
		wait(2 * lastPause)
		synctest.Wait()
		r.clean(t)
		r.mustPrepare(t, other)
	})
}

func TestPrepareWithoutStatus(t *testing.T) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{Group: "resource.k8s.io", Resource: "resourceclaims"}, "c1", errors.New("no rule"))
	// The response of Kubernetes 1.36+ without the resourceclaims/driver permission.
	noEntries := apierrors.NewInvalid(schema.GroupKind{Group: "resource.k8s.io", Kind: "ResourceClaim"}, "c1",
		field.ErrorList{field.Forbidden(field.NewPath("status", "devices"), `changing status.devices requires resource="resourceclaims/driver"`)})
	const hint = "since Kubernetes 1.36 a driver needs the verbs associated-node:update and :patch on resourceclaims/driver"

	for name, set := range map[string]func(*cluster){
		"403":  func(a *cluster) { a.err = forbidden },
		"422":  func(a *cluster) { a.err = noEntries },
		"hang": func(a *cluster) { a.hang = true },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				claim := basicClaim()
				r.api.add(claim)
				r.api.set(func() { set(r.api) })

				start := time.Now()
				r.mustPrepare(t, claim)
				if took := time.Since(start); took > statusTimeout {
					t.Errorf("the call took %s", took)
				}
				if len(r.hw.vlans()) != 1 || len(r.rows.Allocations()) != 1 || len(r.api.devices(claim)) != 0 {
					t.Errorf("VLANs %v, rows %v, status %v", r.hw.vlans(), r.rows.Allocations(), r.api.devices(claim))
				}
				if !strings.Contains(r.api.texts(), "ResourceClaim c1: StatusNotWritten") {
					t.Errorf("events: %s", r.api.texts())
				}
				if hinted := strings.Contains(r.api.texts(), hint); hinted != (name == "422") {
					t.Errorf("got the events %s, want the RBAC hint only for a 422, since admission can cause a 403", r.api.texts())
				}

				go r.Run(t.Context())
				wait(time.Minute)
				r.api.set(func() {
					r.api.err = nil
					r.api.hang = false
				})
				wait(2 * lastPause)
				synctest.Wait()
				if len(r.api.devices(claim)) != 1 || r.api.writes != 1 {
					t.Errorf("status %v after %d writes", r.api.devices(claim), r.api.writes)
				}
			})
		})
	}
}

// Unprepare cancels a pending status write.
func TestStatusOfAFreedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := basicClaim()
		r.api.add(claim)
		r.api.set(func() { r.api.err = errors.New("unavailable") })
		r.mustPrepare(t, claim)
		if err := r.unprepare(t, claim); err != nil {
			t.Fatal(err)
		}
		r.api.set(func() { r.api.err = nil })
		r.writeLater(types.NamespacedName{Namespace: "default", Name: "c1"}, claim.UID, 0)
		go r.Run(t.Context())
		wait(time.Hour)
		if r.api.writes != 0 {
			t.Error("the status of a freed claim was written")
		}
	})
}

// One claim's API requests delay neither other Prepares nor an Unprepare. The clock is synctest's.
func TestConcurrentPrepares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		free := basicClaim()
		r.api.add(free)
		r.mustPrepare(t, free)
		var claims []*resourceapi.ResourceClaim
		for i := range vfs - 1 {
			claims = append(claims, newClaim(fmt.Sprintf("d%d", i), fmt.Sprintf("q%d", i), nil, i+1))
		}
		r.api.add(claims...)
		r.api.set(func() { r.api.latency = time.Second })

		start := time.Now()
		done := make(chan bool)
		go func() {
			r.mustPrepare(t, claims...)
			close(done)
		}()
		synctest.Wait() // all are waiting for the API server

		if err := r.unprepare(t, free); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("an Unprepare waited for %s", took)
		}

		<-done
		if took := time.Since(start); took > time.Second {
			t.Errorf("%d claims took %s", len(claims), took)
		}
	})
}

// eight returns a claim with eight devices.
func (r *rig) eight() *resourceapi.ResourceClaim {
	var found []device.Device
	var all []int
	for i := range 8 {
		found = append(found, vf(i))
		all = append(all, i)
	}
	r.rows.OnDevices(device.SRIOV)(found)
	claim := newClaim("c1", "p1", nil, all...)
	r.api.add(claim)
	return claim
}

func TestPrepareEightDevicesWritesOnce(t *testing.T) {
	r := newRig(t)
	claim := r.eight()
	r.mustPrepare(t, claim)
	if r.api.writes != 1 || len(r.api.devices(claim)) != 8 {
		t.Errorf("%d writes, status %v", r.api.writes, r.api.devices(claim))
	}
}

// BenchmarkPrepareEightDevices uses a real journal, with fake devices and API server. It also reports
// status writes per claim.
func BenchmarkPrepareEightDevices(b *testing.B) {
	r := newRig(b)
	claim := r.eight()
	prepared := 0
	for b.Loop() {
		r.mustPrepare(b, claim)
		prepared++
		b.StopTimer()
		if err := r.unprepare(b, claim); err != nil {
			b.Fatal(err)
		}
		r.api.set(func() {
			r.api.claims[types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}].Status.Devices = nil
		})
		b.StartTimer()
	}
	b.ReportMetric(float64(r.api.writes)/float64(prepared), "writes/claim")
}

// A claim that was reallocated without an Unprepare gets its new devices.
func TestPrepareReallocatedClaim(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	again := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":7}`}, 2)
	r.api.add(again)
	r.mustPrepare(t, again)
	if diff := cmp.Diff(map[string]int32{vfName(2): 7}, r.hw.vlans()); diff != "" {
		t.Error(diff)
	}
	if rows := r.rows.Allocations(); len(rows) != 1 || rows[0].DeviceName != vfName(2) {
		t.Errorf("rows %v", rows)
	}
}

func TestAdminAccessHasNoRow(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	claim.Status.Allocation.Devices.Results[0].AdminAccess = new(true)
	r.api.add(claim)
	if result := r.prepare(t, claim)[claim.UID]; result.Err != nil || len(result.Devices) != 1 {
		t.Fatalf("got the result %+v, want one device and no error", result)
	}
	r.clean(t)
	if r.api.writes != 0 {
		t.Error("a status was written")
	}
}

func TestReadEntryOfOthers(t *testing.T) {
	const dev = `{"Addr":"0000:03:00.2"}`
	for data, want := range map[string]device.ManagerType{
		`{"Manager":"SR-IOV","Dev":` + dev + `}`:                                            device.SRIOV,
		`{"manager":"sr-iov","dev":` + dev + `,"config":{"ip-pool":"x","vlan":3},"More":1}`: device.SRIOV,
		`{"Manager":"Dummy","Dev":` + dev + `,"Config":null}`:                               device.Dummy,
		`{"Manager":"sr-iov"}`: "", `{"Dev":{}}`: "", `[]`: "", ``: "", `{"Manager":"sr-iov","Dev":` + dev + `,"Config":[]}`: "",
	} {
		e := resourceapi.AllocatedDeviceStatus{Device: "d"}
		if data != "" {
			e.Data = rawExtension(data)
		}
		got, err := readEntry(e)
		if got.Manager != string(want) || (err == nil) != (want != "") {
			t.Errorf("%s: got the manager %q, %v; want %q", data, got.Manager, err, want)
		}
	}
}

func FuzzReadEntry(f *testing.F) {
	f.Add([]byte(`{"Manager":"sr-iov","Dev":{"Addr":"0000:03:00.2"},"Config":{"vlan":1}}`))
	f.Add([]byte(`{"Manager":"","Dev":null}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		e := resourceapi.AllocatedDeviceStatus{Device: "d", Data: rawExtension(string(data))}
		stored, err := readEntry(e)
		if err == nil {
			assert.NotEmpty(t, stored.Manager)
			assert.True(t, json.Valid(stored.Dev), "%s is not JSON", stored.Dev)
		}
	})
}

// wait advances the synctest clock.
func wait(d time.Duration) { time.Sleep(d) }

func TestTwoPodsThatStartTogetherCanUseOneName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		net1 := map[string]string{"net0": `{"podIfName":"net1"}`}
		first := newClaim("c1", "p1", net1, 0)
		second := newClaim("c2", "p2", net1, 1)
		r.api.add(first, second)
		r.hw.step = func(string) { wait(time.Second) }

		results := r.prepare(t, first, second)

		assert.NoError(t, results[first.UID].Err)
		assert.NoError(t, results[second.UID].Err)
	})
}

func TestUnallocatedClaimIsRefused(t *testing.T) {
	r := newRig(t)
	c := basicClaim()
	c.Status.Allocation = nil
	r.api.add(c)

	assert.ErrorContains(t, r.prepare(t, c)[c.UID].Err, "not allocated")
}

func TestConsumerThatIsNoPodGetsNoDeviceAndNoEvent(t *testing.T) {
	for name, consumer := range map[string]resourceapi.ResourceClaimConsumerReference{
		"another resource":  {Resource: "nodes", Name: "other", UID: "uid-other"},
		"another API group": {APIGroup: "example.com", Resource: "pods", Name: "other", UID: "uid-other"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			c := basicClaim()
			c.Status.ReservedFor[0] = consumer
			r.api.add(c)

			assert.ErrorContains(t, r.prepare(t, c)[c.UID].Err, "not reserved for any pod")
			assert.NotContains(t, r.api.texts(), "Pod other")

			resultOf(c, 0).AdminAccess = new(true)
			r.api.add(c)
			assert.NoError(t, r.prepare(t, c)[c.UID].Err, "adminAccess needs no pod")
		})
	}
}

func TestAnyChangeOfTheAllocationPreparesTheClaimAgain(t *testing.T) {
	for name, change := range map[string]func(*resourceapi.ResourceClaim){
		"request": func(c *resourceapi.ResourceClaim) { resultOf(c, 0).Request = "net0/slow" },
		"pool":    func(c *resourceapi.ResourceClaim) { resultOf(c, 0).Pool = "n1/other" },
		"share":   func(c *resourceapi.ResourceClaim) { resultOf(c, 0).ShareID = new(types.UID("share")) },
		"count":   func(c *resourceapi.ResourceClaim) { c.Status = claimInVLAN("c1", "p1", 9, 0, 1).Status },
		"driver": func(c *resourceapi.ResourceClaim) {
			resultOf(c, 0).Driver = "net.example.com"
			addConfig(c, fromClaim, "net.example.com", `{"vlan":9}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.prepared(t, claimInVLAN("c1", "p1", 5, 0))
			again := claimInVLAN("c1", "p1", 9, 0)
			change(again)
			r.plugin = r.Plugin(resultOf(again, 0).Driver)

			r.prepared(t, again)

			assert.EqualValues(t, 9, r.hw.vlans()[vfName(0)])
		})
	}
}

func TestSetupEndsAtTheFirstFailure(t *testing.T) {
	r := newRig(t)
	c := claimInVLAN("c1", "p1", 5, 0, 1)
	r.api.add(c)
	r.hw.fault["setup "+vfName(0)] = errInjected

	assert.ErrorIs(t, r.prepare(t, c)[c.UID].Err, errInjected)
	assert.Equal(t, 1, r.hw.count("setup"))
}

func TestSysctlsAreAcceptedWhereTheyCannotBeChecked(t *testing.T) {
	r := newRig(t)
	c := newClaim("c1", "p1", map[string]string{"net0": `{"interfaceSysctlIPv4":{"arp_filter":"1"}}`}, 0)
	r.api.add(c)

	assert.NoError(t, r.prepare(t, c)[c.UID].Err)
}
