// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/weftnet/weft/internal/dra/device"
)

func TestPrepareRepairsAnEditedStatusEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		want := r.api.devices(c)

		for name, change := range map[string]func(*resourceapi.AllocatedDeviceStatus){
			"no condition":      func(e *resourceapi.AllocatedDeviceStatus) { e.Conditions = nil },
			"another condition": func(e *resourceapi.AllocatedDeviceStatus) { e.Conditions[0].Type = "Other" },
			"not ready":         func(e *resourceapi.AllocatedDeviceStatus) { e.Conditions[0].Status = metav1.ConditionFalse },
			"another reason":    func(e *resourceapi.AllocatedDeviceStatus) { e.Conditions[0].Reason = "Other" },
			"no network data":   func(e *resourceapi.AllocatedDeviceStatus) { e.NetworkData = nil },
		} {
			r.api.edit(c, func(c *resourceapi.ResourceClaim) { change(&c.Status.Devices[0]) })

			r.mustPrepare(t, c)

			require.Equal(t, want, r.api.devices(c), name)
		}
	})
}

func TestEachShareHasItsOwnStatusEntry(t *testing.T) {
	tn := newRDMANode(t)
	c := tn.sharesOf("app", "sidecar")

	tn.mustPrepare(t, c)

	entries := tn.api.devices(c)
	require.Len(t, entries, 2)
	assert.Equal(t, new("share-0"), entries[0].ShareID)
	assert.Equal(t, new("share-1"), entries[1].ShareID)
}

func TestVFIODeviceHasNetworkDataOnlyWithAMAC(t *testing.T) {
	for parameters, want := range map[string]*resourceapi.NetworkDeviceData{
		`{"driver":"vfio-pci"}`:                           nil,
		`{"driver":"vfio-pci","mac":"02:00:00:00:00:07"}`: {HardwareAddress: "02:00:00:00:00:07"},
	} {
		tn := newTestNode(t, equippedHost(t))
		c := tn.claim(deviceName(0), parameters)

		tn.mustPrepare(t, c)

		assert.Equal(t, want, tn.api.devices(c)[0].NetworkData, parameters)
	}
}

func TestStatusListsNoMoreAddressesThanTheAPIServerAccepts(t *testing.T) {
	tn := newLeaseNode(t)
	c := tn.claim(deviceName(0), `{"ipamNetwork":"many"}`)

	tn.mustPrepare(t, c)

	assert.Len(t, tn.api.devices(c)[0].NetworkData.IPs, resourceapi.NetworkDeviceDataMaxIPs)
}

// The API server would reject the entries of all devices.
func TestOversizedEntryIsLeftOutOfTheStatus(t *testing.T) {
	r := newRig(t)
	large := vf(0)
	large.Vendor = strings.Repeat("x", resourceapi.AllocatedDeviceStatusDataMaxLength)
	r.rows.OnDevices(device.SRIOV)([]device.Device{large, vf(1)})

	c := r.prepared(t, newClaim("c1", "p1", nil, 0, 1))

	assert.Len(t, r.api.devices(c), 1)
	assert.Contains(t, r.api.texts(), "StatusNotWritten")
}

func TestRepeatedPrepareNeedsNoAPIServer(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, basicClaim())
	r.api.err = errInjected

	r.mustPrepare(t, c)

	assert.Empty(t, r.api.texts())
}

func TestClaimThatEndsDuringPrepareGetsNoStatusAndNoEvent(t *testing.T) {
	name := nameOfClaim(basicClaim())

	for fate, change := range map[string]func(*cluster){
		"deleted":     func(api *cluster) { delete(api.claims, name) },
		"recreated":   func(api *cluster) { api.claims[name].UID = "uid-recreated" },
		"deallocated": func(api *cluster) { api.claims[name].Status.Allocation = nil },
	} {
		r := newRig(t)
		r.hw.step = func(string) { change(r.api) }

		r.prepared(t, basicClaim())

		assert.Zero(t, r.api.writes, fate)
		assert.Empty(t, r.api.texts(), fate)
	}
}

func TestClaimThatIsBeingReleasedIsNotReportedReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.api.err = errInjected
		c := r.prepared(t, basicClaim())
		r.hw.fault["free "+vfName(0)] = errInjected
		require.Error(t, r.unprepare(t, c))

		r.api.err = nil
		r.runFor(t, lastPause)

		assert.Empty(t, r.api.devices(c))
	})
}

func TestOtherRejectionsOfTheStatusAreNotBlamedOnRBAC(t *testing.T) {
	invalid := func(cause *field.Error) error {
		return apierrors.NewInvalid(schema.GroupKind{Kind: "ResourceClaim"}, "c1", field.ErrorList{cause})
	}

	for name, err := range map[string]error{
		"an invalid entry":          invalid(field.Duplicate(field.NewPath("status", "devices"), "x")),
		"another forbidden field":   invalid(field.Forbidden(field.NewPath("status", "reservedFor"), "x")),
		"a webhook without details": &apierrors.StatusError{ErrStatus: metav1.Status{Code: http.StatusUnprocessableEntity}},
	} {
		r := newRig(t)
		r.api.err = err

		r.prepared(t, basicClaim())

		assert.Contains(t, r.api.texts(), "StatusNotWritten", name)
		assert.NotContains(t, r.api.texts(), "resourceclaims/driver", name)
	}
}
