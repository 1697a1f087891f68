// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package binaries

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
)

// DependOnSources makes Go's test cache run the package again after any file of the repository has changed.
// The cache sees what a test reads, but not what its child processes read. So a test that runs the go command
// must call this; Weft, Plugins and Delegate do.
func DependOnSources(tb testing.TB) {
	tb.Helper()
	if err := visitSources(); err != nil {
		tb.Fatal(err)
	}
}

// visitSources opens each directory, for which the cache records the size and time of every entry.
var visitSources = sync.OnceValue(func() error {
	dir, err := root()
	if err != nil {
		return nil // the lab VM has neither sources nor a cache
	}
	names, err := unrecordedNames(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if slices.Contains([]string{".git", ".cache", "bin", "dist"}, name) {
			continue
		}
		if err := filepath.WalkDir(filepath.Join(dir, name), func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
			return err
		}
	}
	return nil
})

// unrecordedNames lists a directory without package os' open call, because some entries change with every run.
func unrecordedNames(dir string) ([]string, error) {
	fd, err := syscall.Open(dir, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	f := os.NewFile(uintptr(fd), dir)
	defer f.Close()
	return f.Readdirnames(0)
}
