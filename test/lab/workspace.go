// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// workspace is a lab's directory, <cache>/run/<id>. The owning process holds a file lock in it, so a
// lock that can be taken means that the owner has exited.
type workspace struct {
	dir, id string
	lock    *os.File

	mu     sync.Mutex
	record record
}

// record lists the resources to clean up if the lab is killed.
type record struct {
	PIDs    []process `json:"pids"`    // init processes of the boxes
	Cgroups []string  `json:"cgroups"` // relative to the root of each hierarchy
}

// process identifies a process even if its PID is reused.
type process struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks since boot
}

const (
	recordFile = "lab.json"
	lockFile   = "lock"
	keptLogs   = 10 // number of labs whose logs are kept
)

// newWorkspace cleans up after dead labs and creates a directory for a new one.
func newWorkspace(cache string) (*workspace, error) {
	if err := reap(cache); err != nil {
		return nil, fmt.Errorf("clean up after earlier labs: %w", err)
	}
	random := make([]byte, 4)
	rand.Read(random)
	w := &workspace{id: hex.EncodeToString(random)}
	w.dir = filepath.Join(cache, "run", w.id)
	for _, d := range []string{w.path("log"), w.path("data")} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, err
		}
	}
	var err error
	if w.lock, err = os.OpenFile(w.path(lockFile), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(w.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, &fs.PathError{Op: "lock", Path: w.lock.Name(), Err: err}
	}
	return w, nil
}

func (w *workspace) path(parts ...string) string {
	return filepath.Join(append([]string{w.dir}, parts...)...)
}

// log returns a path in the log directory.
func (w *workspace) log(parts ...string) string { return w.path(append([]string{"log"}, parts...)...) }

// updateRecord changes the cleanup record and writes it to disk. Call it before creating a resource,
// or immediately afterwards.
func (w *workspace) updateRecord(add func(*record)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	add(&w.record)
	content, err := json.Marshal(w.record)
	if err != nil {
		return err
	}
	tmp := w.path(recordFile + ".tmp")
	if err := os.WriteFile(tmp, content, 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, w.path(recordFile))
}

func (w *workspace) recordPID(pid int) error {
	start, err := startTime(pid)
	if err != nil {
		return err
	}
	return w.updateRecord(func(r *record) { r.PIDs = append(r.PIDs, process{PID: pid, Start: start}) })
}

// remove deletes the workspace. With keepLogs it returns the directory the logs were moved to.
func (w *workspace) remove(keepLogs bool) (logs string, err error) {
	defer w.lock.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	err = cleanUp(w.record)
	cache := filepath.Dir(filepath.Dir(w.dir))
	if keepLogs {
		logs = archiveLogs(cache, w.dir)
	}
	return logs, errors.Join(err, os.RemoveAll(w.dir))
}

// archiveLogs moves a lab's logs to <cache>/logs and prunes the oldest there.
func archiveLogs(cache, dir string) string {
	logs := filepath.Join(cache, "logs", filepath.Base(dir))
	if err := os.MkdirAll(filepath.Dir(logs), 0o755); err != nil {
		return ""
	}
	if err := os.Rename(filepath.Join(dir, "log"), logs); err != nil {
		return ""
	}
	now := time.Now()
	os.Chtimes(logs, now, now) // only affects the pruning order
	if old, err := filepath.Glob(filepath.Join(cache, "logs", "*")); err == nil && len(old) > keptLogs {
		slices.SortFunc(old, func(a, b string) int { return cmp.Compare(modified(a), modified(b)) })
		for _, d := range old[:len(old)-keptLogs] {
			os.RemoveAll(d)
		}
	}
	return logs
}

func modified(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}

// reap cleans up after labs whose owner has exited.
func reap(cache string) error {
	dirs, err := filepath.Glob(filepath.Join(cache, "run", "*", lockFile))
	if err != nil {
		return err
	}
	for _, path := range dirs {
		if err := reapOne(cache, path); err != nil {
			return err
		}
	}
	return nil
}

func reapOne(cache, path string) error {
	lock, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // its owner has just removed it
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil // that lab is still running
	}
	dir := filepath.Dir(path)
	var r record
	if content, err := os.ReadFile(filepath.Join(dir, recordFile)); err == nil {
		if err := json.Unmarshal(content, &r); err != nil {
			return fmt.Errorf("read %s: %w", filepath.Join(dir, recordFile), err)
		}
	}
	if err := cleanUp(r); err != nil {
		return err
	}
	archiveLogs(cache, dir)
	return os.RemoveAll(dir)
}

// cleanUp removes the resources outside the workspace. Boxes normally exit with their owner, so only
// stuck ones need to be killed.
func cleanUp(r record) error {
	for _, p := range r.PIDs {
		if start, err := startTime(p.PID); err == nil && start == p.Start {
			syscall.Kill(p.PID, syscall.SIGKILL) // it may have exited already
		}
	}
	var errs []error
	for _, name := range r.Cgroups {
		errs = append(errs, removeCgroup(name))
	}
	return errors.Join(errs...)
}

// startTime returns field 22 of /proc/<pid>/stat.
func startTime(pid int) (uint64, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The second field, the command name in parentheses, can contain any character.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	var start uint64
	if len(fields) < 20 || fields[0] == "Z" {
		return 0, fmt.Errorf("process %d has exited", pid)
	}
	_, err = fmt.Sscan(fields[19], &start)
	return start, err
}
