// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// notAFile returns an error if path exists and is not a regular file.
func notAFile(key Key, path string) *CorruptError {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().IsRegular() {
		return nil //nolint:nilerr // the open that follows reports the error
	}
	return &CorruptError{Key: key, Path: path, Reason: kindOf(info) + ", not a regular file"}
}

func kindOf(info fs.FileInfo) string {
	switch mode := info.Mode(); {
	case mode.IsDir():
		return "it is a directory"
	case mode&fs.ModeSymlink != 0:
		return "it is a symbolic link"
	case mode&fs.ModeNamedPipe != 0:
		return "it is a FIFO"
	case mode&fs.ModeSocket != 0:
		return "it is a socket"
	}
	return "it is a device"
}

// displace quarantines a non-regular file at a record's path. Such a file cannot carry the record
// lock, so the directory lock keeps one process from moving the replacement that another just created.
// It returns nil if the path was already cleared.
func (s *Store) displace(key Key, path string) (*CorruptError, error) {
	directory, err := openDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("cannot move the damaged record %s to quarantine: %w", key, err)
	}
	defer directory.Close()
	if err := awaitLock(directory); err != nil {
		return nil, fmt.Errorf("cannot move the damaged record %s to quarantine: lock the journal directory: %w", key, err)
	}
	bad := notAFile(key, path)
	if bad == nil {
		return nil, nil
	}
	kept, err := s.moveToQuarantine(key, bad.Reason, func(to string) error { return os.Rename(path, to) })
	if err != nil {
		return nil, errors.Join(bad, err)
	}
	bad.Path = kept
	return bad, nil
}

// moveToQuarantine calls move with a new path in the quarantine directory, stores the reason next to
// it and returns the path.
func (s *Store) moveToQuarantine(key Key, reason string, move func(to string) error) (string, error) {
	dir, err := PrivateDir(s.QuarantineDir())
	if err != nil {
		return "", fmt.Errorf("cannot move the damaged record %s to quarantine: %w", key, err)
	}
	defer dir.Close()
	now := time.Now().UTC()
	path := filepath.Join(dir.Name(), now.Format(quarantineTime)+"-"+string(key)+recordSuffix)
	if err := move(path); err != nil {
		return "", fmt.Errorf("cannot move the damaged record %s to quarantine: %w", key, err)
	}
	// The record is saved. The reason file and pruning are best effort.
	if note, err := os.OpenFile(path+reasonSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err == nil {
		_, _ = note.WriteString(reason + "\n")
		_ = note.Close()
	}
	_ = s.PruneQuarantine(now)
	return path, nil
}
