// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/statedir"
)

func TestIDChangesWhenRecordsAreLost(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	last := ""
	step := func(what string, changes bool, stepErr error) {
		t.Helper()
		id, err := ID(dir)
		if err = errors.Join(stepErr, err); err != nil || len(id) != tokenLength || (id != last) != changes {
			t.Fatalf("%s: ID %q after %q, error %v", what, id, last, err)
		}
		last = id
	}
	step("first use", true, nil)
	step("second use", false, nil)
	step("wiped", true, os.RemoveAll(dir))
	file := filepath.Join(dir, statedir.JournalID)
	step("torn", true, os.Truncate(file, 5))
	last = "0123456789abcdef0123456789abcdef"
	step("stored by an earlier version", false, os.WriteFile(file, []byte(last+"\n"), 0o600))
	s, err := Open(filepath.Join(dir, "records"), "test")
	step("opened", false, err)
	defer s.Close()
	r, err := s.Acquire(t.Context(), "a")
	step("locked", false, err)
	step("quarantined", false, errors.Join(r.Quarantine("test"), r.Close()))
	step("pruned", true, s.PruneQuarantine(time.Now().Add(2*quarantineAge)))
}
