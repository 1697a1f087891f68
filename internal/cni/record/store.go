// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

// Open opens the journal of attachments in a state directory, creating it if needed.
func Open(stateDir string) (*journal.Store, error) {
	return journal.Open(filepath.Join(stateDir, statedir.Attachments), Kind)
}

// All reads the records without locking them. It skips empty ones, and those deleted meanwhile. The
// error names the records that are missing from the result because they cannot be read.
func All(store *journal.Store, boot string) (all []*Sandbox, _ error) {
	keys, listErr := store.Keys()
	errs := []error{listErr}
	for _, key := range keys {
		st, err := store.Read(key)
		if errors.Is(err, fs.ErrNotExist) || (err == nil && len(st.Intents) == 0) {
			continue
		}
		var s *Sandbox
		if err == nil {
			s, err = Decode(st, boot)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		all = append(all, s)
	}
	return all, errors.Join(errs...)
}
