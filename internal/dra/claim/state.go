// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// phase is the lifecycle stage of a claim. The zero value means it has no record.
type phase int

const (
	none      phase = iota
	preparing       // setup has started
	ready           // all devices are set up
	releasing       // release has started
)

// claimState is a decoded claim record.
type claimState struct {
	phase        phase
	sameBoot     bool // the record was written since the last reboot
	body         record.Claim
	touched      map[int]bool            // devices that Setup may have changed and Free has not restored
	prepared     map[int]record.Prepared // devices whose Setup finished
	releaseStart time.Time               // zero until the first attempt to release
	offered      bool                    // a NAD's plugin may have got the devices in this boot
}

// inFirstSetup reports whether the setup is unfinished and has never succeeded, so that no pod has the devices.
func (state *claimState) inFirstSetup() bool { return state.phase == preparing && !state.body.Kept }

// repeatingSetup reports whether the setup is unfinished, although the kubelet may consider the claim prepared.
func (state *claimState) repeatingSetup() bool { return state.phase == preparing && state.body.Kept }

// inEffect reports whether the setup has finished, and neither a reboot nor PickAgain has undone it.
func (state *claimState) inEffect() bool {
	return state.phase == ready && state.sameBoot && !slices.ContainsFunc(state.body.Devices, awaitsAnswer)
}

// device returns the JSON of a device, as prepared if its Setup has finished.
func (state *claimState) device(i int) json.RawMessage {
	if prepared, ok := state.prepared[i]; ok {
		return prepared.Dev
	}
	return state.body.Devices[i].Dev
}

// overdue reports whether the release has been failing for releaseGrace.
func (state *claimState) overdue() bool {
	return !state.releaseStart.IsZero() && time.Since(state.releaseStart) >= releaseGrace
}

// decodeState replays a record. After a reboot no device counts as touched, because Setup changes only
// kernel state.
func decodeState(stored journal.State, boot string) (claimState, error) {
	state := claimState{touched: map[int]bool{}, prepared: map[int]record.Prepared{}}
	if len(stored.Intents) == 0 {
		return state, nil
	}
	intent := stored.Intents[len(stored.Intents)-1]
	if err := json.Unmarshal(intent.Body, &state.body); err != nil {
		return state, fmt.Errorf("read the journal record of claim %s: %w", intent.Key, err)
	}
	state.phase = preparing
	state.sameBoot = boot == "" || intent.Boot == "" || intent.Boot == boot
	for _, p := range stored.Phases {
		if err := state.add(p); err != nil {
			return state, fmt.Errorf("read the journal record of claim %s: %w", intent.Key, err)
		}
	}
	if !state.sameBoot {
		clear(state.touched)
		state.offered = false
	}
	return state, nil
}

func (state *claimState) add(p journal.Phase) error {
	if p.Item < journal.WholeCall || p.Item >= len(state.body.Devices) {
		return fmt.Errorf("device index %d is out of range", p.Item)
	}
	switch p.Phase {
	case journal.Attempting, journal.Started:
		state.touched[p.Item] = true
	case journal.Done:
		if p.Item == journal.WholeCall {
			state.phase = ready
			return nil
		}
		var prepared record.Prepared
		if err := json.Unmarshal(p.Result, &prepared); err != nil {
			return fmt.Errorf("device %d: %w", p.Item, err)
		}
		state.touched[p.Item] = true
		state.prepared[p.Item] = prepared
	case journal.Undoing:
		state.releaseStart = cmp.Or(state.releaseStart, p.Time)
		state.phase = releasing
	case record.Offered:
		state.offered = true
	case journal.Displacing: // used only in CNI records
	case journal.Undone:
		state.phase = releasing
		delete(state.touched, p.Item)
	}
	return nil
}
