// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/host/statedir"
)

// Retention limits.
const (
	quarantineAge   = 7 * 24 * time.Hour
	quarantineFiles = 100
)

// A quarantined record is named <time of the move>-<key>.jsonl, so names sort by age.
const (
	quarantineTime = "20060102T150405.000000000Z"
	reasonSuffix   = ".reason"
)

// QuarantineDir returns the directory for corrupt records.
func (s *Store) QuarantineDir() string {
	return filepath.Join(filepath.Dir(s.dir), statedir.Quarantine)
}

// quarantine hard-links the record into quarantine, then replaces it with a locked file holding st.
// The key is never unlocked, and the old bytes always have a name.
func (r *Record) quarantine(reason string, st State) (string, error) {
	if r.gone {
		return "", fmt.Errorf("cannot move the damaged record %s to quarantine: %w", r.key, errGone)
	}
	content, err := encode(st)
	if err != nil {
		return "", fmt.Errorf("rewrite record %s: %w", r.key, err)
	}
	return r.store.moveToQuarantine(r.key, reason, func(to string) error {
		if err := os.Link(r.path, to); err != nil {
			return err
		}
		// A power loss may undo the rename, but must not leave a torn replacement.
		if err := r.replace(content, durable{file: len(content) > 0}); err != nil {
			return errors.Join(err, os.Remove(to))
		}
		r.state = st
		return nil
	})
}

// salvaged returns the state that replaces a corrupt record.
func (r *Record) salvaged(corrupt *CorruptError) State {
	if r.store.salvage != nil {
		if in, phases, known := r.store.salvage(corrupt); known {
			for i := range phases {
				phases[i].Time = cmp.Or(phases[i].Time, time.Now().UTC())
			}
			return State{Intents: []Intent{r.complete(in)}, Phases: phases}
		}
	}
	return State{Empty: true}
}

// encode serializes a record.
func encode(st State) (content []byte, err error) {
	for _, in := range st.Intents {
		line, err := encodeLine(in)
		if err != nil {
			return nil, err
		}
		content = append(content, line...)
	}
	for _, p := range st.Phases {
		line, err := encodeLine(p)
		if err != nil {
			return nil, err
		}
		content = append(content, line...)
	}
	return content, nil
}

// PruneQuarantine removes records older than 7 days and the oldest beyond 100. It keeps foreign files
// and non-empty directories.
func (s *Store) PruneQuarantine(now time.Time) error {
	names, err := s.quarantined()
	if err != nil {
		return fmt.Errorf("prune quarantine: %w", err)
	}
	var errs []error
	for i, name := range names {
		if at, err := quarantinedAt(name); err == nil && now.Sub(at) <= quarantineAge && len(names)-i <= quarantineFiles {
			break
		}
		if err := s.resetID(); err != nil {
			return fmt.Errorf("prune quarantine: %w", err)
		}
		path := filepath.Join(s.QuarantineDir(), name)
		for _, path := range []string{path + reasonSuffix, path} {
			err := os.Remove(path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTEMPTY) {
				errs = append(errs, fmt.Errorf("prune quarantine: %w", err))
			}
		}
	}
	return errors.Join(errs...)
}

// Quarantined reports whether the quarantine holds a record with this key.
func (s *Store) Quarantined(key Key) (bool, error) {
	names, err := s.quarantined()
	if err != nil {
		return false, fmt.Errorf("list quarantine: %w", err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		return name[len(quarantineTime):] == "-"+string(key)+recordSuffix
	}), nil
}

// quarantined returns the file names of the quarantined records, oldest first.
func (s *Store) quarantined() ([]string, error) {
	entries, err := os.ReadDir(s.QuarantineDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range entries {
		if _, err := quarantinedAt(e.Name()); err == nil && strings.HasSuffix(e.Name(), recordSuffix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func quarantinedAt(name string) (time.Time, error) {
	return time.Parse(quarantineTime, name[:min(len(name), len(quarantineTime))])
}
