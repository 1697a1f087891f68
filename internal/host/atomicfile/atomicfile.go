// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package atomicfile replaces files atomically and durably.
//
// Readers see either the old or the new content, and the last concurrent writer wins. The mode does
// not depend on the umask. Temporary files are named .<name>.<number>.tmp, which container runtimes
// ignore. Leftovers removes those that a killed writer left.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// attempts limits retries after another writer's Leftovers removed the temporary file.
const attempts = 5

// File writes content to path. It replaces a symlink instead of following it.
func File(path string, mode fs.FileMode, content io.ReadSeeker) error {
	for i := 1; ; i++ {
		err := write(path, mode, content)
		if err == nil || !errors.Is(err, fs.ErrNotExist) || i == attempts {
			return err
		}
		if _, gone := os.Stat(filepath.Dir(path)); gone != nil {
			return err
		}
		if _, err := content.Seek(0, io.SeekStart); err != nil {
			return err
		}
	}
}

func write(path string, mode fs.FileMode, content io.Reader) (err error) {
	dir, base := filepath.Split(path)
	f, err := os.CreateTemp(filepath.Clean(dir), "."+base+".*.tmp")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}()
	defer f.Close()
	if _, err := io.Copy(f, content); err != nil {
		return err
	}
	if err := f.Chmod(mode); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	// Close before the rename: a file that is open for writing cannot be executed.
	if err := f.Close(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Clean(dir))
}

// Leftovers removes the temporary files of path and returns their number.
func Leftovers(path string) (int, error) {
	dir, base := filepath.Split(path)
	entries, err := os.ReadDir(filepath.Clean(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	errs := []error{err}
	removed := 0
	for _, e := range entries {
		number, ok := strings.CutPrefix(e.Name(), "."+base+".")
		if !ok {
			continue
		}
		number, ok = strings.CutSuffix(number, ".tmp")
		if !ok || number == "" || strings.Trim(number, "0123456789") != "" {
			continue
		}
		err := os.Remove(filepath.Join(dir, e.Name()))
		if err == nil {
			removed++
		} else if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return removed, errors.Join(errs...)
}

// SyncDir makes a directory's entries durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}
