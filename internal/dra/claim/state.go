// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"cmp"
	"encoding/json"
	"fmt"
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
}

// inFirstSetup reports whether the setup is unfinished and has never succeeded, so that no pod has the devices.
func (s *claimState) inFirstSetup() bool { return s.phase == preparing && !s.body.Kept }

// repeatingSetup reports whether the setup is unfinished, although the kubelet may consider the claim prepared.
func (s *claimState) repeatingSetup() bool { return s.phase == preparing && s.body.Kept }

// inEffect reports whether the setup has finished, and no reboot has undone it.
func (s *claimState) inEffect() bool { return s.phase == ready && s.sameBoot }

// device returns the JSON of a device, as prepared if its Setup has finished.
func (s *claimState) device(i int) json.RawMessage {
	if p, ok := s.prepared[i]; ok {
		return p.Dev
	}
	return s.body.Devices[i].Dev
}

// overdue reports whether the release has been failing for releaseGrace.
func (s *claimState) overdue() bool {
	return !s.releaseStart.IsZero() && time.Since(s.releaseStart) >= releaseGrace
}

// decodeState replays a record. After a reboot no device counts as touched, because Setup changes only
// kernel state.
func decodeState(s journal.State, boot string) (claimState, error) {
	l := claimState{touched: map[int]bool{}, prepared: map[int]record.Prepared{}}
	if len(s.Intents) == 0 {
		return l, nil
	}
	intent := s.Intents[len(s.Intents)-1]
	if err := json.Unmarshal(intent.Body, &l.body); err != nil {
		return l, fmt.Errorf("read the journal record of claim %s: %w", intent.Key, err)
	}
	l.phase = preparing
	l.sameBoot = boot == "" || intent.Boot == "" || intent.Boot == boot
	for _, p := range s.Phases {
		if err := l.add(p); err != nil {
			return l, fmt.Errorf("read the journal record of claim %s: %w", intent.Key, err)
		}
	}
	if !l.sameBoot {
		clear(l.touched)
	}
	return l, nil
}

func (s *claimState) add(p journal.Phase) error {
	if p.Item < journal.WholeCall || p.Item >= len(s.body.Devices) {
		return fmt.Errorf("device index %d is out of range", p.Item)
	}
	switch p.Phase {
	case journal.Attempting, journal.Started:
		s.touched[p.Item] = true
	case journal.Done:
		if p.Item == journal.WholeCall {
			s.phase = ready
			return nil
		}
		var prepared record.Prepared
		if err := json.Unmarshal(p.Result, &prepared); err != nil {
			return fmt.Errorf("device %d: %w", p.Item, err)
		}
		s.touched[p.Item] = true
		s.prepared[p.Item] = prepared
	case journal.Undoing:
		s.releaseStart = cmp.Or(s.releaseStart, p.Time)
		s.phase = releasing
	case journal.Displacing: // used only in CNI records
	case journal.Undone:
		s.phase = releasing
		delete(s.touched, p.Item)
	}
	return nil
}
