// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInterruptedPrepareThatIsReadLateTakesNoDeviceFromAnotherClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		first := r.prepared(t, claimInVLAN("c1", "p1", 5, 0))
		r.writeRecord(t, intentOf(r.readRecord(t)))
		locked := r.lockRecord(t)
		r.start(t)
		r.prepared(t, claimInVLAN("c2", "p2", 9, 0))
		require.NoError(t, locked.Close())

		result := r.prepare(t, first)[first.UID]

		assert.ErrorContains(t, result.Err, "default/c2")
		assert.EqualValues(t, 9, r.hw.vlans()[vfName(0)])
	})
}

func TestRepeatedSetupThatIsReadLateYieldsADeviceThatItHasNotReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.api.remove(r.prepared(t, claimInVLAN("c1", "p1", 5, 0, 1)))
		r.hw.fault["setup "+vfName(0)] = errInjected
		r.reboot(t)
		clear(r.hw.fault)

		locked := r.lockRecord(t)
		r.start(t)
		r.prepared(t, claimInVLAN("c2", "p2", 9, 1))

		require.NoError(t, locked.Close())
		r.runFor(t, lastPause)

		assert.Empty(t, r.rows.OfPod("uid-p1"))
		assert.EqualValues(t, 9, r.hw.vlans()[vfName(1)])
	})
}
