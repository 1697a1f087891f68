// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/weftnet/weft/internal/host/proc"
)

// Self is the calling process. Its Start is 0 when /proc cannot be read.
func Self() Process {
	s, _ := proc.ReadStat(os.Getpid())
	return Process{PID: os.Getpid(), Start: s.Start}
}

// Alive reports whether p is running. A reused PID does not count, nor does a zombie whose threads have
// all ended, which holds no descriptors.
func Alive(p Process) bool {
	s, err := proc.ReadStat(p.PID)
	return err == nil && s.Start == p.Start && s.Alive
}

// LockOwner is a process with a descriptor that carries a lock.
type LockOwner struct {
	Process
	// Inherited is true for a delegate or its child. Weft's own descriptors are close-on-exec.
	Inherited bool
}

// LockOwners returns the processes that hold the flock on lock's file, excluding waiters. It scans /proc,
// so use it only for a stuck lock. Seeing other users' processes needs privileges.
func LockOwners(lock *os.File) ([]LockOwner, error) {
	want, err := lock.Stat()
	if err != nil {
		return nil, fmt.Errorf("find holders: %w", err)
	}
	pids, err := proc.PIDs()
	if err != nil {
		return nil, fmt.Errorf("find holders: %w", err)
	}
	// A descriptor from Begin was opened under the temporary name.
	name := strings.TrimSuffix(filepath.Base(lock.Name()), ".tmp")
	var out []LockOwner
	for _, pid := range pids {
		holds, inherited := holds("/proc/"+strconv.Itoa(pid), name, want)
		if !holds {
			continue
		}
		if s, err := proc.ReadStat(pid); err == nil {
			out = append(out, LockOwner{PID: pid, Start: s.Start, Inherited: inherited})
		}
	}
	return out, nil
}

// holds scans the descriptors of one process.
func holds(proc, name string, want os.FileInfo) (holds, inherited bool) {
	fds, _ := os.ReadDir(proc + "/fd")
	inherited = true
	for _, fd := range fds {
		// Check the link text first: unlike stat, it cannot block on a hung file system.
		link, err := os.Readlink(proc + "/fd/" + fd.Name())
		if err != nil || !strings.HasPrefix(filepath.Base(link), name) {
			continue
		}
		is, err := os.Stat(proc + "/fd/" + fd.Name())
		if err != nil || !os.SameFile(is, want) {
			continue
		}
		info, err := os.ReadFile(proc + "/fdinfo/" + fd.Name())
		if err != nil || !bytes.Contains(info, []byte("FLOCK")) {
			continue
		}
		holds = true
		if closedOnExec(info) {
			inherited = false
		}
	}
	return holds, inherited && holds
}

// closedOnExec reads the flags line of an fdinfo file, which is octal.
func closedOnExec(info []byte) bool {
	for line := range bytes.Lines(info) {
		if rest, ok := bytes.CutPrefix(line, []byte("flags:")); ok {
			flags, err := strconv.ParseUint(string(bytes.TrimSpace(rest)), 8, 64)
			return err == nil && flags&syscall.O_CLOEXEC != 0
		}
	}
	return false
}
