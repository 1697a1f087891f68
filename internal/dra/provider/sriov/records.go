// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/host/statedir"
)

// lockWait limits the wait for a PF's record, which only a second agent could hold.
const lockWait = 5 * time.Second

// Records implements Provisioned with one record per PF in <stateDir>/pfs.
type Records struct {
	store *journal.Store
	boot  string // records from other boots are ignored
}

// OpenRecords opens the records below a state directory.
func OpenRecords(stateDir string) (*Records, error) {
	store, err := journal.Open(filepath.Join(stateDir, statedir.PFs), statedir.PFs)
	if err != nil {
		return nil, fmt.Errorf("open the records of PFs: %w", err)
	}
	return &Records{store: store, boot: journal.BootID()}, nil
}

// Close closes the journal.
func (r *Records) Close() error { return r.store.Close() }

// Created implements Provisioned. It returns 0 on error, so the VFs are left alone.
func (r *Records) Created(pf pci.Addr) (int, error) {
	state, err := r.store.Read(journal.Key(pf))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(state.Intents) == 0) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the record of PF %s: %w", pf, err)
	}
	last := state.Intents[len(state.Intents)-1]
	if last.Boot != r.boot {
		return 0, nil
	}
	var body record.PF
	if err := json.Unmarshal(last.Body, &body); err != nil {
		return 0, fmt.Errorf("read the record of PF %s: %w", pf, err)
	}
	return body.VFs, nil
}

// SetCreated writes a PF's record, or removes it if n is 0.
func (r *Records) SetCreated(pf pci.Addr, n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), lockWait)
	defer cancel()
	rec, err := r.store.Acquire(ctx, journal.Key(pf))
	if _, ok := errors.AsType[*journal.CorruptError](err); ok && rec != nil {
		err = nil // quarantined; write a new one
	}
	if err != nil {
		return fmt.Errorf("write the record of PF %s: %w", pf, err)
	}
	if n == 0 {
		err = rec.Forget()
	} else {
		var body []byte
		if body, err = json.Marshal(record.PF{VFs: n}); err == nil {
			err = rec.Begin(journal.Intent{Body: body})
		}
	}
	if err = errors.Join(err, rec.Close()); err != nil {
		return fmt.Errorf("write the record of PF %s: %w", pf, err)
	}
	return nil
}
