// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/weftnet/weft/internal/host/statedir"
)

// Counts is the number of records in each state.
type Counts struct {
	Records      int // total of the fields below, except Torn and Quarantined
	Finished     int // ADD completed
	HalfDone     int // ADD running or interrupted
	Undoing      int // deletion started but not completed
	Dead         int // from a previous boot
	Newer        int // written by a newer Weft version
	Corrupt      int // unreadable for any other reason
	Placeholders int // empty files of calls that are starting or were killed
	Torn         int // readable, with an incomplete last line
	Quarantined  int // corrupt records moved to the quarantine directory
}

// ByState returns the counts by the state label of the weft_records metric.
func (c Counts) ByState() map[string]int {
	return map[string]int{
		"finished": c.Finished, "half_done": c.HalfDone, "undoing": c.Undoing, "dead": c.Dead, "newer": c.Newer,
		"corrupt": c.Corrupt, "placeholder": c.Placeholders, "torn": c.Torn, "quarantined": c.Quarantined,
	}
}

// Counts counts the records. It reads the quarantine directory.
func (o *Observer) Counts() Counts {
	c := Counts{Quarantined: o.quarantined()}
	o.mu.RLock()
	defer o.mu.RUnlock()
	c.Records = len(o.views)
	for _, view := range o.views {
		switch {
		case view.empty:
			c.Placeholders++
		case view.unreadable != nil && view.unreadable.Newer:
			c.Newer++
		case view.unreadable != nil:
			c.Corrupt++
		case view.sandbox.Dead:
			c.Dead++
		case view.sandbox.Undoing:
			c.Undoing++
		case view.sandbox.Finished:
			c.Finished++
		default:
			c.HalfDone++
		}
		if view.sandbox != nil && view.sandbox.Torn {
			c.Torn++
		}
	}
	return c
}

// quarantined counts the quarantined records. The journal keeps about a hundred at most.
func (o *Observer) quarantined() int {
	entries, err := os.ReadDir(filepath.Join(o.stateDir, statedir.Quarantine))
	if err != nil {
		return 0 // missing or unreadable
	}
	n := 0
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".jsonl") {
			n++
		}
	}
	return n
}
