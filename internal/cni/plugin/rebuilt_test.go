// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// rewrite replaces a record with an edited copy.
func (f *fixture) rewrite(key journal.Key, change func(*journal.State)) {
	f.t.Helper()
	store, err := record.Open(f.state)
	require.NoError(f.t, err)
	defer store.Close()
	rec, err := store.Acquire(f.t.Context(), key)
	require.NoError(f.t, err)
	defer rec.Close()

	st := rec.State()
	change(&st)

	require.NoError(f.t, rec.Begin(st.Intents[0]))
	for _, phase := range st.Phases {
		require.NoError(f.t, rec.Append(phase))
	}
}

// damageLastLine changes one byte of the record, so that the next call that locks it rebuilds it.
func (f *fixture) damageLastLine() {
	f.t.Helper()
	text, err := os.ReadFile(f.record())
	require.NoError(f.t, err)
	text[len(text)-10] = 'X'
	require.NoError(f.t, os.WriteFile(f.record(), text, 0o600))
}

func TestRebuiltRecordKeepsItsBoot(t *testing.T) {
	f := newRunning(t)
	f.pod(networks, "neta")
	f.ok("ADD")

	for range 2 {
		f.damageLastLine()
		f.wantHarmlessGC([]any{map[string]any{"containerID": "cid1", "ifname": "eth0"}})

		s := f.decoded()
		assert.True(t, s.RebuiltAndAlive(journal.BootID()))
		assert.False(t, s.EarlierBoot(journal.BootID()))
		assert.False(t, s.RebuiltAndAlive("next boot"))
		assert.True(t, s.EarlierBoot("next boot"))
	}
}

// The sweep looks at every record again after a full disk.
func TestSweepSparesARunningPodWithARebuiltRecord(t *testing.T) {
	f := newRunning(t)
	f.pod(networks, "neta")
	f.ok("ADD")
	f.damageLastLine()

	f.sweepAll()
	assert.Contains(t, strings.Join(f.files(f.hold), " "), "cid1-net1")

	f.removeNetns()
	f.sweepAll()
	f.wantClean()
}

// The path of the network namespace exists in both cases, so it does not show that the pod runs.
func TestSweepUndoesARebuiltRecordWhosePodHasEnded(t *testing.T) {
	for name, end := range map[string]func(*journal.State){
		"the node has rebooted": func(st *journal.State) { st.Intents[0].FormerBoot = "earlier boot" },
		"its cleanup has begun": func(st *journal.State) {
			st.Phases = append(st.Phases, journal.Phase{Phase: journal.Undoing, Item: journal.WholeCall})
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRunning(t)
			f.pod(networks, "neta")
			f.ok("ADD")
			f.damageLastLine()
			f.sweepAll()
			f.rewrite("cid1-eth0", end)

			f.sweepAll()

			f.wantClean()
		})
	}
}

// sweepAll makes a call whose sweep looks at every record.
func (f *fixture) sweepAll() {
	f.t.Helper()
	require.NoError(f.t, os.Remove(filepath.Join(f.state, "boot")))
	f.ok("DEL", "CNI_CONTAINERID=other")
}
