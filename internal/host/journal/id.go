// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weftnet/weft/internal/host/atomicfile"
	"github.com/weftnet/weft/internal/host/statedir"
)

const tokenLength = 32

// NewToken returns 128 random bits in hexadecimal. Tokens are unique, not secret.
func NewToken() string { return fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()) }

// ID identifies the journal in stateDir, and creates the ID on first use. The ID changes when records
// are lost: if stateDir is wiped or the quarantine is pruned. So a record that is neither present nor
// quarantined was undone, provided that the ID, read afterwards, is still the same.
func ID(stateDir string) (string, error) {
	id, err := loadID(stateDir)
	if err != nil {
		return "", fmt.Errorf("load journal ID: %w", err)
	}
	return id, nil
}

func loadID(stateDir string) (string, error) {
	if err := makePrivate(stateDir); err != nil {
		return "", err
	}
	f, err := os.OpenFile(filepath.Join(stateDir, statedir.JournalID), os.O_RDWR|os.O_CREATE|os.O_APPEND|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if err := awaitLock(f); err != nil {
		return "", err
	}
	b, err := io.ReadAll(io.NewSectionReader(f, 0, tokenLength+2))
	if err != nil {
		return "", err
	}
	if len(b) == tokenLength+1 && b[tokenLength] == '\n' {
		return string(b[:tokenLength]), nil
	}
	// The file is new or damaged. Changing the ID is always safe.
	if err := f.Truncate(0); err != nil {
		return "", err
	}
	id := NewToken()
	_, err = f.WriteString(id + "\n")
	return id, errors.Join(err, f.Sync(), atomicfile.SyncDir(stateDir))
}

// resetID makes the next call of ID return a new one.
func (s *Store) resetID() error {
	stateDir := filepath.Dir(s.dir)
	err := os.Remove(filepath.Join(stateDir, statedir.JournalID))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, atomicfile.SyncDir(stateDir))
}
