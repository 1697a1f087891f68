// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// helperSync writes a record in every way.
func helperSync(dir string) error {
	s, err := Open(dir, testKind)
	if err != nil {
		return err
	}
	r, err := s.Acquire(context.Background(), "k")
	if err != nil {
		return err
	}
	in := testIntent("k")
	return errors.Join(r.Begin(in), r.Append(Phase{Phase: Done}), r.Extend(in), r.Begin(in), r.Announce(in), r.Sync())
}

func TestIntentsAreSyncedAndPhasesAreNot(t *testing.T) {
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("strace is not installed")
	}
	if out, err := exec.CommandContext(t.Context(), strace, "true").CombinedOutput(); err != nil {
		t.Skipf("strace cannot trace: %v: %s", err, out)
	}

	log := filepath.Join(t.TempDir(), "calls")
	cmd := exec.CommandContext(t.Context(), strace, "-f", "-y", "-o", log, "--trace=write,fsync", os.Args[0], newStore(t).dir)
	cmd.Env = append(os.Environ(), helperEnv+"=sync")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("trace the helper: %v: %s", err, out)
	}

	calls, err := os.ReadFile(log)
	must(t, err)
	var got []string
	for _, m := range regexp.MustCompile(`(\w+)\(\d+<[^>]*/(attachments|k\.jsonl[^>]*)>`).FindAllStringSubmatch(string(calls), -1) {
		got = append(got, m[1]+" "+m[2])
	}
	want := []string{
		"write k.jsonl", "fsync k.jsonl", "fsync attachments", // Begin
		"write k.jsonl",                  // Append
		"write k.jsonl", "fsync k.jsonl", // Extend
		"write k.jsonl.tmp", "fsync k.jsonl.tmp", "fsync attachments", // Begin again
		"write k.jsonl.tmp", "fsync k.jsonl", "fsync attachments", // Announce and Sync
	}
	if !slices.Equal(got, want) {
		t.Errorf("system calls:\n%q\nwant:\n%q", got, want)
	}
}
