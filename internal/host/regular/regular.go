// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package regular reads files that others can replace.
//
// It never blocks on a FIFO or device, and limits the size of what it reads.
package regular

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// Errors besides those of the file system.
var (
	ErrNotRegular = errors.New("is not a regular file")
	ErrTooLarge   = errors.New("is too large")
)

// Read reads a regular file of at most limit bytes. Its errors name the file.
func Read(path string, limit int64) ([]byte, error) {
	data, err := read(os.Stat, os.OpenFile, path, limit)
	if errors.Is(err, ErrNotRegular) || errors.Is(err, ErrTooLarge) {
		err = &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return data, err
}

// ReadIn is like Read, but rejects symbolic links that leave root.
func ReadIn(root *os.Root, name string, limit int64) ([]byte, error) {
	return read(root.Stat, root.OpenFile, name, limit)
}

func read(stat func(string) (fs.FileInfo, error), open func(string, int, fs.FileMode) (*os.File, error),
	name string, limit int64,
) ([]byte, error) {
	// Check before opening, because opening a device can have side effects, and again afterwards, in
	// case the file was replaced.
	if info, err := stat(name); err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: Cause(err)}
	} else if !info.Mode().IsRegular() {
		return nil, ErrNotRegular
	}
	f, err := open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, ErrNotRegular
	}
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%w (more than %d bytes)", ErrTooLarge, limit)
	}
	return data, nil
}

// Cause strips the operation and path from a file error, for messages that already name the file.
func Cause(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}
