// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// Verbs of a Timing.
const (
	VerbAdd = "ADD"
	VerbDel = "DEL"
)

// Timing is the duration of a call, derived from the timestamps in a record.
type Timing struct {
	Verb string // ADD or DEL; a rollback yields DELs of plugins but no DEL of the whole call
	// Plugin is the plugin type, or empty for the whole call. A whole ADD is timed from its intent,
	// which excludes planning and waiting for a slot.
	Plugin   string
	Duration time.Duration
	// Failed marks an error. Records do not say which plugin of a chain failed a DEL, so the last one
	// that ran is blamed.
	Failed bool
	// Waited is how long a whole call waited for concurrency slots, in millisecond steps.
	Waited time.Duration
}

// stopwatch derives Timings from one record's phases.
type stopwatch struct {
	adding  bool // the ADD is in progress
	deleted bool // a DEL from the runtime is in progress
	begun   time.Time
	running map[int]*pluginRun // by attachment
	last    time.Time          // time of the last line
	waited  time.Duration
}

// pluginRun is the plugin that an attachment is running.
type pluginRun struct {
	verb    string
	plugin  int
	started bool // the record confirms that the plugin started
	since   time.Time
}

func newStopwatch(begun time.Time) *stopwatch {
	return &stopwatch{adding: true, begun: begun, last: begun, running: map[int]*pluginRun{}}
}

// lap consumes a phase and returns the Timings that it completes.
func (st *stopwatch) lap(s *Sandbox, p journal.Phase) []Timing {
	defer func() { st.last = p.Time }()
	if p.Item == journal.WholeCall {
		return st.lapCall(s, p)
	}
	st.waited += waited(p)

	var out []Timing
	switch p.Phase {
	case journal.Attempting:
		st.running[p.Item] = &pluginRun{verb: VerbAdd, since: p.Time}
	case journal.Undoing:
		out = st.failRunning(s, p.Time) // earlier attachments that never reached Undone
		st.running[p.Item] = &pluginRun{verb: VerbDel, plugin: s.lastPlugin(p.Item), since: p.Time}
	case journal.Started:
		run := st.running[p.Item]
		if run == nil {
			return nil
		}
		if run.started && p.Plugin != run.plugin {
			out = st.stop(s, p.Item, p.Time, false)
			st.running[p.Item] = run
			run.since = p.Time
		}
		run.plugin = p.Plugin
		run.started = true
	case journal.Done, journal.Undone:
		out = st.stop(s, p.Item, p.Time, false)
	case journal.Displacing: // route changes count toward the attachment
	}
	return out
}

// lapCall consumes a phase of the whole call.
func (st *stopwatch) lapCall(s *Sandbox, p journal.Phase) []Timing {
	switch {
	case p.Phase == journal.Done && st.adding:
		st.adding = false
		clear(st.running)
		return []Timing{st.call(VerbAdd, p.Time, false)}
	case p.Phase != journal.Undoing:
		return nil
	}
	var out []Timing
	switch {
	case st.adding:
		out = append(st.failRunning(s, p.Time), st.call(VerbAdd, p.Time, true))
	case st.deleted:
		// The previous DEL failed without a final line, so use its last timestamp.
		out = []Timing{st.call(VerbDel, st.last, true)}
	}
	clear(st.running)
	st.adding = false
	st.waited = waited(p)
	st.deleted = bytes.Equal(p.Result, record.UndoPhase(true).Result)
	st.begun = p.Time
	return out
}

// gone handles the removal of the record, which completes a DEL.
func (st *stopwatch) gone() []Timing {
	if !st.deleted || len(st.running) > 0 {
		return nil
	}
	st.deleted = false
	return []Timing{st.call(VerbDel, st.last, false)}
}

// call returns the Timing of a whole call.
func (st *stopwatch) call(verb string, at time.Time, failed bool) Timing {
	return Timing{Verb: verb, Duration: between(st.begun, at), Failed: failed, Waited: st.waited}
}

// between is never negative, even if the clock was set back.
func between(begun, ended time.Time) time.Duration { return max(ended.Sub(begun), 0) }

func waited(p journal.Phase) time.Duration { return max(time.Duration(p.Waited)*time.Millisecond, 0) }

// failRunning stops the running plugins as failed. It keeps DELs that have not started, because
// weft-cni announces all concurrent ones before it starts the first.
func (st *stopwatch) failRunning(s *Sandbox, at time.Time) (out []Timing) {
	for _, item := range slices.Sorted(maps.Keys(st.running)) {
		if run := st.running[item]; run.started || run.verb == VerbAdd {
			out = append(out, st.stop(s, item, at, true)...)
		}
	}
	return out
}

// stop finishes timing an attachment's plugin. A DEL that never started, because the binary is missing,
// yields nothing.
func (st *stopwatch) stop(s *Sandbox, item int, at time.Time, failed bool) []Timing {
	run := st.running[item]
	delete(st.running, item)
	if run == nil || (run.verb == VerbDel && !run.started) {
		return nil
	}
	plugin := s.pluginType(item, run.plugin)
	if plugin == "" {
		return nil
	}
	return []Timing{{Verb: run.verb, Plugin: plugin, Duration: between(run.since, at), Failed: failed}}
}

// remaining returns the phases after the given number of lines in an unlinked file. It skips
// checksums, since only timestamps are used.
func remaining(f *os.File, lines int) []journal.Phase {
	r := bufio.NewReader(io.NewSectionReader(f, 0, journal.MaxRecord))
	for range lines {
		if !skipLine(r) {
			return nil
		}
	}
	var phases []journal.Phase
	for {
		raw, err := r.ReadBytes('\n')
		if err != nil {
			return phases // EOF or a torn line
		}
		var line struct {
			Body json.RawMessage `json:"body"`
		}
		var p journal.Phase
		if json.Unmarshal(raw, &line) == nil && bytes.HasPrefix(line.Body, []byte(`{"phase":`)) && json.Unmarshal(line.Body, &p) == nil {
			phases = append(phases, p)
		}
	}
}

// skipLine discards a line of any length.
func skipLine(r *bufio.Reader) bool {
	for {
		_, err := r.ReadSlice('\n')
		if !errors.Is(err, bufio.ErrBufferFull) {
			return err == nil
		}
	}
}
