// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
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

// stopwatch derives Timings from one record's phases. Only one plugin runs at a time.
type stopwatch struct {
	adding  bool // the ADD is in progress
	deleted bool // a DEL from the runtime is in progress
	begun   time.Time
	verb    string // verb of the running plugin, or empty
	item    int
	plugin  int
	started bool // the record confirms that the plugin started
	since   time.Time
	last    time.Time // time of the last line
	waited  time.Duration
}

func newStopwatch(begun time.Time) *stopwatch {
	return &stopwatch{adding: true, begun: begun, last: begun}
}

// lap consumes a phase and returns the Timings that it completes.
func (w *stopwatch) lap(s *Sandbox, p journal.Phase) []Timing {
	defer func() { w.last = p.Time }()
	if p.Item == journal.WholeCall {
		return w.lapCall(s, p)
	}
	w.waited += waited(p)
	var out []Timing
	switch p.Phase {
	case journal.Attempting:
		w.run(VerbAdd, p, 0)
	case journal.Undoing:
		out = w.stop(s, p.Time, true) // the previous attachment never reached Undone
		w.run(VerbDel, p, s.lastPlugin(p.Item))
	case journal.Started:
		if w.verb == "" || p.Item != w.item {
			return nil
		}
		if w.started && p.Plugin != w.plugin {
			verb := w.verb
			out = w.stop(s, p.Time, false)
			w.run(verb, p, p.Plugin)
		}
		w.plugin, w.started = p.Plugin, true
	case journal.Done, journal.Undone:
		out = w.stop(s, p.Time, false)
	case journal.Displacing: // route changes count toward the attachment
	}
	return out
}

// lapCall consumes a phase of the whole call.
func (w *stopwatch) lapCall(s *Sandbox, p journal.Phase) []Timing {
	switch {
	case p.Phase == journal.Done && w.adding:
		w.adding, w.verb = false, ""
		return []Timing{w.call(VerbAdd, p.Time, false)}
	case p.Phase != journal.Undoing:
		return nil
	}
	var out []Timing
	switch {
	case w.adding:
		out = append(w.stop(s, p.Time, true), w.call(VerbAdd, p.Time, true))
	case w.deleted:
		// The previous DEL failed without a final line, so use its last timestamp.
		out = []Timing{w.call(VerbDel, w.last, true)}
	}
	w.adding, w.verb, w.waited = false, "", waited(p)
	w.deleted, w.begun = bytes.Equal(p.Result, record.UndoPhase(true).Result), p.Time
	return out
}

// gone handles the removal of the record, which completes a DEL.
func (w *stopwatch) gone() []Timing {
	if !w.deleted || w.verb != "" {
		return nil
	}
	w.deleted = false
	return []Timing{w.call(VerbDel, w.last, false)}
}

// call returns the Timing of a whole call.
func (w *stopwatch) call(verb string, at time.Time, failed bool) Timing {
	return Timing{Verb: verb, Duration: between(w.begun, at), Failed: failed, Waited: w.waited}
}

// between is never negative, even if the clock was set back.
func between(begun, ended time.Time) time.Duration { return max(ended.Sub(begun), 0) }

func waited(p journal.Phase) time.Duration { return max(time.Duration(p.Waited)*time.Millisecond, 0) }

// run starts timing a plugin.
func (w *stopwatch) run(verb string, p journal.Phase, plugin int) {
	w.verb, w.item, w.plugin, w.since, w.started = verb, p.Item, plugin, p.Time, false
}

// stop finishes timing the running plugin. A DEL that never started, because the binary is missing,
// yields nothing.
func (w *stopwatch) stop(s *Sandbox, at time.Time, failed bool) []Timing {
	verb := w.verb
	w.verb = ""
	plugin := s.pluginType(w.item, w.plugin)
	if verb == "" || plugin == "" || verb == VerbDel && !w.started {
		return nil
	}
	return []Timing{{Verb: verb, Plugin: plugin, Duration: between(w.since, at), Failed: failed}}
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
