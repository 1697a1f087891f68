// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/weftnet/weft/internal/host/journal"
)

// AppendOnce appends a phase unless it is redundant, so that endless retries do not grow the record.
func AppendOnce(rec *journal.Record, p journal.Phase) error {
	for _, last := range slices.Backward(rec.State().Phases) {
		if last.Item != p.Item {
			continue
		}
		if implies(last, p) {
			return nil
		}
		break
	}
	return rec.Append(p)
}

// TryAppend is AppendOnce for a phase whose loss only repeats work. It logs errors, because a full
// disk must not block pod deletion.
func TryAppend(rec *journal.Record, p journal.Phase, log *slog.Logger) {
	if err := AppendOnce(rec, p); err != nil {
		log.Warn("cannot write to the journal record; continuing cleanup", "key", string(rec.Key()), "error", err)
	}
}

// implies reports whether an item's last phase makes p redundant.
func implies(last, p journal.Phase) bool {
	if p.Phase == journal.Attempting {
		return last.Phase == journal.Attempting || last.Phase == journal.Done
	}
	return last.Phase == p.Phase && bytes.Equal(last.Result, p.Result)
}
