// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

const corruptLine = "damaged\n"

// readRecord returns the record of claim c1.
func (r *rig) readRecord(t *testing.T) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(r.dir, statedir.Devices, "uid-c1.jsonl"))
	require.NoError(t, err)
	return string(data)
}

// writeRecord replaces the record of claim c1.
func (r *rig) writeRecord(t *testing.T, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(r.dir, statedir.Devices, "uid-c1.jsonl"), []byte(text), 0o600))
}

// lockRecord opens the record of claim c1, as another process would.
func (r *rig) lockRecord(t *testing.T) *journal.Record {
	t.Helper()
	records, err := journal.Open(filepath.Join(r.dir, statedir.Devices), statedir.Devices)
	require.NoError(t, err)
	t.Cleanup(func() { records.Close() })

	rec, err := records.Acquire(t.Context(), "uid-c1")
	require.NoError(t, err)
	return rec
}

// intentOf returns the first line of a record.
func intentOf(text string) string { return strings.SplitAfter(text, "\n")[0] }

func TestCorruptRecordKeepsItsClaimPreparedWithoutTheAPIServer(t *testing.T) {
	r := newRig(t)
	r.prepared(t, basicClaim())
	prepared := r.hw.vlans()
	r.api.err = errInjected

	r.writeRecord(t, r.readRecord(t)+corruptLine)
	r.start(t)
	assert.Equal(t, prepared, r.hw.vlans())
	assert.Contains(t, r.api.texts(), "ResourceClaim c1: RecordCorrupt")

	r.writeRecord(t, intentOf(r.readRecord(t))+corruptLine)
	r.start(t)
	assert.Equal(t, prepared, r.hw.vlans(), "after the salvaged record has lost its phases")
}

func TestDevicesOfACorruptRecordAreAssumedToBeChanged(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, basicClaim())
	r.writeRecord(t, intentOf(r.readRecord(t))+corruptLine)

	require.NoError(t, r.unprepare(t, c))

	r.clean(t)
}

func TestReleaseWithACorruptRecordStillReturnsTheLinks(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, basicClaim())
	r.hw.pod[vfName(0)] = string(c.UID)
	r.hw.fault["return uid-c1"] = errInjected
	require.Error(t, r.unprepare(t, c))
	r.api.remove(c)
	clear(r.hw.fault)

	r.writeRecord(t, r.readRecord(t)+corruptLine)
	r.start(t)

	assert.Empty(t, r.hw.pod)
	r.clean(t)
}

func TestRecordOfAnUnlistedDeviceIsReplacedFromTheStatus(t *testing.T) {
	for _, item := range []int{-2, 1} {
		r := newRig(t)
		r.prepared(t, basicClaim())
		rec := r.lockRecord(t)
		require.NoError(t, rec.Append(journal.Phase{Phase: journal.Undone, Item: item}))
		require.NoError(t, rec.Close())

		r.start(t)

		assert.Len(t, r.rows.OfPod("uid-p1"), 1, "item %d", item)
		assert.Zero(t, r.hw.count("free"), "item %d", item)
	}
}

// Only the intent is synced, so the kubelet may have seen Prepare succeed.
func TestClaimSurvivesAPowerLossThatLeavesOnlyItsIntent(t *testing.T) {
	r := newRig(t)
	r.prepared(t, basicClaim())
	prepared := r.hw.vlans()
	r.writeRecord(t, intentOf(r.readRecord(t)))
	r.api.err = errInjected

	r.reboot(t)

	assert.Equal(t, prepared, r.hw.vlans())
}

func TestPowerLossDuringAReleaseRevivesNoEarlierClaim(t *testing.T) {
	r := newRig(t)
	first := r.prepared(t, basicClaim())
	stale := r.readRecord(t)
	require.NoError(t, r.unprepare(t, first))
	second := r.prepared(t, claimInVLAN("c2", "p2", 9, 0))
	r.hw.fault["free "+vfName(0)] = errInjected
	require.Error(t, r.unprepare(t, second))

	r.writeRecord(t, stale)
	r.api.err = errInjected
	r.reboot(t)

	r.clean(t)
}

func TestRestartLeavesAFreedDeviceToItsNextClaim(t *testing.T) {
	for name, c := range map[string]struct {
		pause time.Duration
		lost  bool
	}{
		"the clock does not show which claim is newer": {},
		"the record does not show that it was freed":   {pause: time.Second, lost: true},
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			r := newRig(t)
			first := r.prepared(t, claimInVLAN("c1", "p1", 5, 0, 1))
			r.hw.fault = map[string]error{"return uid-c1": errInjected}
			require.Error(t, r.unprepare(t, first))
			nothingFreed := r.readRecord(t)

			r.hw.fault = map[string]error{"free " + vfName(0): errInjected}
			require.Error(t, r.unprepare(t, first))
			wait(c.pause)
			r.prepared(t, claimInVLAN("c2", "p2", 9, 1))

			if c.lost {
				r.writeRecord(t, nothingFreed)
			}
			r.api.err = errInjected
			r.start(t)

			assert.Len(t, r.rows.OfPod("uid-p2"), 1)
			assert.EqualValues(t, 9, r.hw.vlans()[vfName(1)])
		})
	}
}

func TestRecordThatIsReadLateYieldsItsDevice(t *testing.T) {
	for name, faults := range map[string]map[string]error{
		"to a prepared claim":             {},
		"to a claim whose rollback fails": {"setup " + vfName(1): errInjected, "free " + vfName(0): errInjected},
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			r := newRig(t)
			r.api.remove(r.prepared(t, basicClaim()))
			locked := r.lockRecord(t)
			r.start(t)
			next := claimInVLAN("c2", "p2", 9, 0, 1)
			r.api.add(next)
			r.hw.fault = faults
			r.prepare(t, next)

			require.NoError(t, locked.Close())
			r.runFor(t, lastPause)

			assert.Empty(t, r.rows.OfPod("uid-p1"))
			assert.EqualValues(t, 9, r.hw.vlans()[vfName(0)])
		})
	}
}

func TestUnprepareOffersTheDeviceAgainWithoutRecordOrClaim(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, newClaim("c1", "p1", nil, 0))
	r.api.remove(c)
	r.writeRecord(t, corruptLine)

	require.NoError(t, r.unprepare(t, c))

	r.clean(t)
}

func TestRunningPodKeepsItsDeviceWhicheverLineIsCorrupt(t *testing.T) {
	for kind, c := range map[string]struct{ device, parameters string }{
		"VF":        {deviceName(0), addressed},
		"VFIO":      {deviceName(0), vfioParameters},
		"whole NIC": {"nic-eth1", linkParameters},
		"dummy":     {"dummy0", linkParameters},
	} {
		for i, line := range []string{"intent", "attempt", "result", "end of Prepare"} {
			bubble(t, kind+", "+line, func(t *testing.T) {
				t.Helper()
				tn := newTestNode(t, equippedHost(t))
				ns := tn.kernel.AddNamespace("/run/netns/s1")
				idle := tn.kernel.Snapshot()
				claim := tn.claim(c.device, c.parameters)
				tn.mustPrepare(t, claim)
				require.NoError(t, tn.attach(t, ns))
				running := tn.kernel.Snapshot()
				status := tn.api.devices(claim)

				lines := strings.SplitAfter(tn.readRecord(t), "\n")
				lines[i] = corruptLine
				tn.writeRecord(t, strings.Join(lines, ""))
				tn.start(t)
				tn.runFor(t, checkInterval)

				assert.Equal(t, running, tn.kernel.Snapshot())
				assert.Equal(t, status[0].NetworkData, tn.api.devices(claim)[0].NetworkData)
				assert.NoError(t, tn.Ready("uid-p1"))

				require.NoError(t, tn.unprepare(t, claim))
				assert.Equal(t, idle, tn.kernel.Snapshot())
			})
		}
	}
}

func TestDummyThatIsMissingAfterACorruptRecordStillReachesItsPod(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	tn.mustPrepare(t, tn.claim("dummy0", linkParameters))
	link, err := tn.kernel.Link(host(), "dummy0")
	require.NoError(t, err)
	require.NoError(t, tn.kernel.Remove(host(), link.Index))
	tn.writeRecord(t, intentOf(tn.readRecord(t))+corruptLine)

	tn.start(t)
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	require.NoError(t, tn.attach(t, ns))

	_, err = tn.kernel.Link(ns, "net1")
	assert.NoError(t, err)
}
