// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package waiter lets the agent notice that a "weft-cni unsilence" process was killed, which would leave a
// migrated VM cut off. Only the process can see the pod's links, so only it knows when its work is done.
//
// Each process has a file beside the agent's socket. It holds a lock on the file while it runs, and removes
// the file before it exits. So a file without a lock belongs to a process that was killed.
package waiter

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/host/journal"
)

const filePrefix = "waiter-"

// Task is the content of a process's file.
type Task struct {
	Key     journal.Key `json:"key"` // of the sandbox's record
	IfNames []string    `json:"ifNames"`
}

// Register creates a locked file in dir. The process must inherit it.
func Register(dir string, task Task) (*os.File, error) {
	f, err := os.CreateTemp(dir, filePrefix)
	if err != nil {
		return nil, err
	}
	// The content follows the lock, so that Killed can tell a new file from an abandoned one.
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	if err == nil {
		err = json.NewEncoder(f).Encode(task)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("write %s: %w", f.Name(), err), os.Remove(f.Name()), f.Close())
	}
	return f, nil
}

// Renew records in the file at path that the process has renewed its silences.
func Renew(path string) error { return os.Chtimes(path, time.Time{}, time.Now()) }

// Abandoned is the file of a killed process.
type Abandoned struct {
	Task
	Path    string
	Renewed time.Time
}

// Killed lists the files in dir whose process was killed.
func Killed(dir string) ([]Abandoned, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []Abandoned
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), filePrefix) {
			continue
		}
		if a, ok := abandoned(filepath.Join(dir, e.Name())); ok {
			all = append(all, a)
		}
	}
	return all, nil
}

func abandoned(path string) (Abandoned, bool) {
	f, err := os.Open(path)
	if err != nil {
		return Abandoned{}, false
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return Abandoned{}, false
	}
	info, err := os.Stat(path) // the process may have finished since the file was opened
	if err != nil {
		return Abandoned{}, false
	}
	a := Abandoned{Path: path, Renewed: info.ModTime()}
	err = json.NewDecoder(f).Decode(&a.Task)
	return a, err == nil
}
