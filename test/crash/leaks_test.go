// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

// nothingLeft checks that no trace of the sandbox remains.
func (f *fixture) nothingLeft(t *testing.T) {
	t.Helper()
	f.clean(t, f)
	for _, dir := range []string{"attachments", "sweep", "quarantine"} {
		if left := files(t, f.at("state/"+dir)); len(left) > 0 {
			t.Errorf("left in %s: %v", dir, left)
		}
	}
	f.noLease(t)
	f.noTemporaryFile(t)
	f.noProcess(t)
	f.noLock(t)
}

func (f *fixture) noTemporaryFile(t *testing.T) {
	t.Helper()
	err := filepath.WalkDir(f.at("state"), func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.Contains(filepath.Base(path), "tmp") {
			t.Errorf("left: %s", path)
		}
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Error(err)
	}
}

// noLock checks that no file in the state directory is locked.
func (f *fixture) noLock(t *testing.T) {
	t.Helper()
	err := filepath.WalkDir(f.at("state"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			t.Errorf("lock of %s: %v", path, err)
		}
		// Close alone keeps the lock while a parallel test's child, between fork and exec, shares f.
		return syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	})
	if err != nil && !os.IsNotExist(err) {
		t.Error(err)
	}
}

// noProcess checks that delegates and their children are gone as soon as DEL or GC returns. An
// orphaned planner is given time to exit on EOF.
func (f *fixture) noProcess(t *testing.T) {
	t.Helper()
	var left []string
	eventually.True(t, "the planner to exit", func() bool {
		left = f.processes(t)
		return len(left) == 0 || slices.ContainsFunc(left, func(p string) bool { return !strings.Contains(p, "weft-planner") })
	})
	for _, p := range left {
		t.Errorf("left: process %s", p)
	}
}

// processes lists the processes whose working directory is the fixture's.
func (f *fixture) processes(t *testing.T) []string {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, p := range all {
		cwd, err := os.Readlink(p + "/cwd")
		if err != nil || cwd != f.dir {
			continue // gone, a zombie, or unrelated
		}
		exe, err := os.Readlink(p + "/exe")
		if errors.Is(err, fs.ErrNotExist) {
			continue // it is exiting: the kernel releases the program before the working directory
		}
		env, _ := os.ReadFile(p + "/environ")
		out = append(out, fmt.Sprintf("%s %s (%s)", filepath.Base(p), exe, strings.ReplaceAll(string(env), "\x00", " ")))
	}
	return out
}
