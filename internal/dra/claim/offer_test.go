// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

func TestOfferLastsAsLongAsThePluginsSettings(t *testing.T) {
	for name, c := range map[string]struct {
		then    func(*testing.T, *rig)
		offered bool
	}{
		"nothing":           {func(*testing.T, *rig) {}, true},
		"a restart":         {func(t *testing.T, r *rig) { t.Helper(); r.start(t) }, true},
		"a second Prepare":  {func(t *testing.T, r *rig) { t.Helper(); r.mustPrepare(t, claimInVLAN("c1", "p1", 100, 0)) }, true},
		"a reboot":          {func(t *testing.T, r *rig) { t.Helper(); r.reboot(t) }, false},
		"a damaged journal": {damageLastLine, true},
		"the next pod": {func(t *testing.T, r *rig) {
			t.Helper()
			require.NoError(t, r.passOn(t.Context(), "uid-c1", "uid-p1", "uid-p3", "uid-p3"))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			claim := r.prepared(t, claimInVLAN("c1", "p1", 100, 0))
			other := r.prepared(t, claimInVLAN("c2", "p2", 200, 1))

			require.NoError(t, r.Offer(t.Context(), claim.UID))
			c.then(t, r)

			require.Len(t, r.rows.OfClaim(claim.UID), 1)
			assert.Equal(t, c.offered, r.rows.OfClaim(claim.UID)[0].Offered)
			assert.False(t, r.rows.OfClaim(other.UID)[0].Offered, "another claim")
		})
	}
}

// damageLastLine restarts the agent with a record of claim c1 whose last line fails its checksum.
func damageLastLine(t *testing.T, r *rig) {
	t.Helper()
	path := filepath.Join(r.dir, statedir.Devices, "uid-c1.jsonl")
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[len(data)-5] ^= 1
	require.NoError(t, os.WriteFile(path, data, 0o600))
	r.start(t)
}

func TestOfferIsOnePhaseThatChangesNothingElse(t *testing.T) {
	r := newRig(t)
	claim := r.prepared(t, basicClaim())
	before, err := r.records.Read(journal.Key(claim.UID))
	require.NoError(t, err)

	for range 3 {
		require.NoError(t, r.Offer(t.Context(), claim.UID))
	}

	after, err := r.records.Read(journal.Key(claim.UID))
	require.NoError(t, err)
	assert.Equal(t, before.Intents, after.Intents)
	require.Len(t, after.Phases, len(before.Phases)+1)

	// After a rollback, the phase is an unknown one.
	after.Phases[len(before.Phases)].Phase = "unknown"
	want, err := decodeState(before, r.boot)
	require.NoError(t, err)
	got, err := decodeState(after, r.boot)
	require.NoError(t, err)
	assert.Equal(t, want, got)
}

func TestOfferOfAReleasedClaimLeavesNoRecord(t *testing.T) {
	r := newRig(t)

	require.NoError(t, r.Offer(t.Context(), "uid-gone"))

	keys, err := r.records.Keys()
	require.NoError(t, err)
	assert.Empty(t, keys)
}
