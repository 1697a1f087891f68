// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"os"
	"path/filepath"
	"testing"
)

func openRecords(t *testing.T, dir string) *Records {
	t.Helper()
	r, err := OpenRecords(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func expectCreated(t *testing.T, r *Records, want int) {
	t.Helper()
	if got, err := r.Created(pf0); err != nil || got != want {
		t.Errorf("Created = %d, %v; want %d", got, err, want)
	}
}

func TestRecords(t *testing.T) {
	dir := t.TempDir()
	r := openRecords(t, dir)
	expectCreated(t, r, 0)
	for _, n := range []int{4, 2, 0, 0, 3} {
		if err := r.SetCreated(pf0, n); err != nil {
			t.Fatal(err)
		}
		expectCreated(t, r, n)
	}
	expectCreated(t, openRecords(t, dir), 3) // another agent of the same boot
	later := openRecords(t, dir)
	later.boot = "another boot"
	expectCreated(t, later, 0)
}

// A corrupt record is reported, counts as zero and can be overwritten.
func TestCorruptRecord(t *testing.T) {
	dir := t.TempDir()
	r := openRecords(t, dir)
	if err := os.WriteFile(filepath.Join(dir, "pfs", string(pf0)+".jsonl"), []byte("x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if n, err := r.Created(pf0); err == nil || n != 0 {
		t.Errorf("Created = %d, %v", n, err)
	}
	if err := r.SetCreated(pf0, 4); err != nil {
		t.Fatal(err)
	}
	expectCreated(t, r, 4)
}

// Every version must read this sample from the first release. Never regenerate it.
func TestRecordOfVersion1(t *testing.T) {
	data, err := os.ReadFile("testdata/state/v1/pf.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	r := openRecords(t, dir)
	r.boot = "449bccfa-a834-4e1d-ba64-e86b021f11b5"
	if err := os.WriteFile(filepath.Join(dir, "pfs", "0000:03:00.0.jsonl"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	expectCreated(t, r, 4)
}
