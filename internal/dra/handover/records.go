// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// acquire locks a sandbox's record. lost means that it was corrupt and nothing could be salvaged.
func (h *Handover) acquire(ctx context.Context, key journal.Key) (rec *journal.Record, lost bool, err error) {
	return h.openRecord(ctx, func() (*journal.Record, error) { return h.records.Acquire(ctx, key) })
}

func (h *Handover) openRecord(ctx context.Context, get func() (*journal.Record, error)) (rec *journal.Record, lost bool, err error) {
	rec, err = get()
	corrupt, broken := errors.AsType[*journal.CorruptError](err)
	if !broken || rec == nil { // a nil record means that it could not be quarantined
		return rec, false, err
	}
	h.cfg.Log.ErrorContext(ctx, "hand-over record is corrupt; moved it to quarantine", "sandbox", rec.Key(), "kept_as", corrupt.Path, "error", corrupt)
	return rec, rec.State().Empty, nil
}

// salvage rebuilds a corrupt record from its readable part, so that it can be undone and retried like
// any other.
func salvage(corrupt *journal.CorruptError) (in journal.Intent, _ []journal.Phase, known bool) {
	body, err := bodyOf(corrupt.State)
	if err != nil || body == nil {
		return in, nil, false
	}
	body.Salvaged = true
	body.Links = notReturned(body.Links, corrupt.State.Phases)
	in = corrupt.State.Intents[0]
	in.Body, err = json.Marshal(body)
	return in, nil, err == nil && len(body.Links) > 0
}

// notReturned drops links that were already returned. They may be in another sandbox now.
func notReturned(links []record.Link, phases []journal.Phase) (left []record.Link) {
	returned := map[int]bool{}
	for _, p := range phases {
		returned[p.Item] = p.Phase == journal.Undone
	}
	for i, l := range links {
		if !returned[i] {
			left = append(left, l)
		}
	}
	return left
}

// bodyOf decodes a record's intent, or returns nil if it has none.
func bodyOf(s journal.State) (*record.Handover, error) {
	if len(s.Intents) == 0 {
		return nil, nil // an empty record is valid
	}
	var body record.Handover
	if err := json.Unmarshal(s.Intents[0].Body, &body); err != nil {
		return nil, fmt.Errorf("decode hand-over record: %w", err)
	}
	return &body, nil
}

// outstanding returns the links that may be in the sandbox, and whether the hand-over finished. After
// a reboot there are none.
func outstanding(s journal.State, body *record.Handover) (moved []int, finished bool) {
	links := len(body.Links)
	open := make([]bool, links)
	for i := range open {
		open[i] = body.Salvaged
	}
	for _, p := range s.Phases {
		if p.Item == journal.WholeCall {
			finished = p.Phase == journal.Done
			continue
		}
		if p.Item >= 0 && p.Item < links {
			open[p.Item] = p.Phase != journal.Undone
		}
	}
	if len(s.Intents) > 0 && s.Intents[0].Boot != journal.BootID() {
		return nil, false
	}
	for i, is := range open {
		if is {
			moved = append(moved, i)
		}
	}
	return moved, finished
}

// each calls f for every record and joins the errors. Unreadable records are logged and skipped.
func (h *Handover) each(f func(journal.Key, journal.State, record.Handover) error) error {
	keys, err := h.records.Keys()
	if err != nil {
		return fmt.Errorf("list hand-overs: %w", err)
	}
	var errs []error
	for _, key := range keys {
		s, body, err := h.read(key)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			h.cfg.Log.Error("cannot read hand-over record; skipping it", "sandbox", key, "error", err)
		case body != nil:
			errs = append(errs, f(key, s, *body))
		}
	}
	return errors.Join(errs...)
}

// read returns a record without locking it. It fails with *journal.CorruptError only if even the
// intent is unreadable. An empty record has a nil body.
func (h *Handover) read(key journal.Key) (journal.State, *record.Handover, error) {
	s, err := h.records.Read(key)
	if corrupt, ok := errors.AsType[*journal.CorruptError](err); ok && len(corrupt.State.Intents) > 0 {
		s = corrupt.State
		err = nil
		s.Phases = nil // the phases are incomplete, so assume that every link moved
	}
	if err != nil {
		return s, nil, err
	}
	body, err := bodyOf(s)
	return s, body, err
}
