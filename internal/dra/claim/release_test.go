// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/dra/device"
)

// unfinishedAfterReboot prepares a claim, and reboots with a call that fails during recovery.
func unfinishedAfterReboot(t *testing.T, r *rig, call string) {
	t.Helper()
	r.api.add(basicClaim())
	r.mustPrepare(t, basicClaim())
	r.boot = "boot-2"
	clear(r.hw.vlan)
	r.hw.fault[call+" "+vfName(0)] = errors.New("no VF yet")
	r.start(t)
	clear(r.hw.fault)
}

func TestUnprepareRestoresNoSettingFromAnEarlierBoot(t *testing.T) {
	r := newRig(t)
	r.hw.vlan[vfName(0)] = 77
	unfinishedAfterReboot(t, r, "inspect")
	if err := r.unprepare(t, basicClaim()); err != nil {
		t.Fatal(err)
	}
	r.clean(t)
}

func TestUnprepareReturnsLinksOfClaimThatIsBeingSetUpAgain(t *testing.T) {
	r := newRig(t)
	unfinishedAfterReboot(t, r, "setup")
	r.hw.pod[vfName(0)] = string(basicClaim().UID)
	if err := r.unprepare(t, basicClaim()); err != nil {
		t.Fatal(err)
	}
	if len(r.hw.pod) > 0 {
		t.Errorf("links are still in pods: %v", r.hw.pod)
	}
	r.clean(t)
}

func TestDeviceWhoseRollbackFailsGoesToNoOtherClaim(t *testing.T) {
	r := newRig(t)
	first := basicClaim()
	other := newClaim("c2", "p2", nil, 0)
	r.api.add(first, other)
	r.hw.fault["free "+vfName(0)] = errors.New("PF is down")
	const afterSetup = 2
	r.crashing(afterSetup, func() { _, _ = r.Claims.prepare(t.Context(), first, driver) })
	r.start(t)
	err := r.prepare(t, other)[other.UID].Err
	if _, busy := errors.AsType[*BusyError](err); !busy {
		t.Errorf("got %v, want the device to be busy", err)
	}
}

func TestSetupIsNotRetriedDuringARelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		unfinishedAfterReboot(t, r, "setup")
		r.hw.fault["free "+vfName(0)] = errInjected
		require.Error(t, r.unprepare(t, basicClaim()))

		r.runFor(t, lastPause)

		assert.Empty(t, r.hw.vlans())
		assert.ErrorIs(t, r.Ready("uid-p1"), device.ErrFreed)
	})
}

func TestUnprepareRestoresWhatAnyAttemptSinceTheRebootChanged(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, claimInVLAN("c1", "p1", 5, 0, 1, 2))
	r.hw.fault["setup "+vfName(2)] = errInjected
	r.reboot(t)
	r.hw.fault["setup "+vfName(0)] = errInjected
	require.Error(t, r.prepare(t, c)[c.UID].Err)

	require.NoError(t, r.unprepare(t, c))

	r.clean(t)
}

func TestHalfReleasedClaimDoesNotTakeItsDeviceBack(t *testing.T) {
	r := newRig(t)
	first := r.prepared(t, claimInVLAN("c1", "p1", 5, 0, 1))
	r.reboot(t)
	r.hw.fault["free "+vfName(0)] = errInjected
	require.Error(t, r.unprepare(t, first))
	clear(r.hw.fault)
	r.prepared(t, claimInVLAN("c2", "p2", 9, 1))

	err := r.prepare(t, first)[first.UID].Err

	assert.ErrorContains(t, err, "still prepared for claim default/c2")
	assert.Equal(t, map[string]int32{vfName(1): 9}, r.hw.vlans())
}
