// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/proc"
	"github.com/weftnet/weft/internal/wake"
)

// Group is the process group of one plugin.
type Group struct {
	ID int // the group ID, which is the leader's PID
	// Start is the leader's start time in clock ticks since boot. It detects PID reuse.
	Start uint64
}

func groupOf(pid int) Group {
	s, _ := proc.ReadStat(pid) // exists until the child is reaped
	return Group{ID: pid, Start: s.Start}
}

// lockOwners maps the PIDs of the other processes that hold the flock on lock's file to their start
// times. Processes that are only waiting for it are not included.
func lockOwners(lock *os.File) (map[int]uint64, error) {
	all, err := journal.LockOwners(lock)
	found := map[int]uint64{}
	for _, owner := range all {
		if owner.PID != os.Getpid() {
			found[owner.PID] = owner.Start
		}
	}
	return found, err
}

// KillDetached kills the children of a killed plugin that left its process group, so that they cannot
// race with the rollback. They are found by the lock they inherited. It works even if ctx has ended.
func KillDetached(ctx context.Context, lock *os.File) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()
	return KillGroups(ctx, lock)
}

// KillGroups kills the processes that a killed weft-cni left behind and waits until they are gone.
// These are the holders of the flock on lock's file (which may be nil) and the members of groups. Group
// IDs are reused, so a group is killed only if its leader's start time matches or a member holds the lock.
//
// The caller must make sure that no holder is a weft-cni that should keep running.
func KillGroups(ctx context.Context, lock *os.File, groups ...Group) error {
	e := groupKiller{groups: map[int]uint64{}, lock: lock, known: map[int]uint64{}}
	for _, g := range groups {
		if g.ID > 1 && g.ID != syscall.Getpgrp() {
			e.groups[g.ID] = max(e.groups[g.ID], g.Start)
		}
	}
	backoff := wake.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		left, err := e.pass()
		if err != nil {
			return fmt.Errorf("kill leftover plugins: %w", err)
		}
		if left == 0 {
			return nil
		}
		if !backoff.Wait(ctx) {
			return fmt.Errorf("kill leftover plugins: %d processes are still running: %w", left, context.Cause(ctx))
		}
	}
}

// groupKiller holds the state of one KillGroups call.
type groupKiller struct {
	groups map[int]uint64 // group ID to its leader's start time
	lock   *os.File
	known  map[int]uint64 // holders and group members seen so far: PID to start time
}

// pass kills the remaining processes and returns their number.
func (k *groupKiller) pass() (int, error) {
	victims := map[int]uint64{}
	if k.lock != nil {
		var err error
		if victims, err = lockOwners(k.lock); err != nil {
			return 0, fmt.Errorf("find holders of %s: %w", k.lock.Name(), err)
		}
	}
	members, err := k.members(victims)
	if err != nil {
		return 0, err
	}
	maps.Copy(victims, members)

	// A killed process stops showing the lock before it has ended.
	for pid, start := range k.known {
		if journal.Alive(journal.Process{PID: pid, Start: start}) {
			victims[pid] = start
		}
	}
	maps.Copy(k.known, victims)

	for pid, start := range victims {
		if err := kill(pid, start); err != nil {
			return 0, err
		}
	}
	return len(victims), nil
}

// members returns the groups' running processes. It omits a group whose ID may have been reused.
func (k *groupKiller) members(holders map[int]uint64) (map[int]uint64, error) {
	if len(k.groups) == 0 {
		return nil, nil
	}
	pids, err := proc.PIDs()
	if err != nil {
		return nil, err
	}

	found := map[int]proc.Stat{}
	confirmed := map[int]bool{}
	for _, pid := range pids {
		s, err := proc.ReadStat(pid)
		leaderStart, wanted := k.groups[s.Group]
		if err != nil || !wanted {
			continue
		}
		found[pid] = s
		// Each of these proves that this is the same group.
		_, holdsLock := holders[pid]
		seenBefore := k.known[pid] == s.Start
		isLeader := pid == s.Group && s.Start == leaderStart
		if holdsLock || seenBefore || isLeader {
			confirmed[s.Group] = true
		}
	}

	members := map[int]uint64{}
	for pid, s := range found {
		if confirmed[s.Group] && s.Alive {
			members[pid] = s.Start
		}
	}
	return members, nil
}

// kill kills a process if its start time matches. os.FindProcess opens a pidfd, so the PID cannot be
// reused between the check and the signal.
func kill(pid int, start uint64) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return nil // gone
	}
	defer p.Release() //nolint:errcheck // only closes the pidfd
	if s, err := proc.ReadStat(pid); err != nil || s.Start != start {
		return nil
	}
	if err := p.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill process %d: %w", pid, err)
	}
	return nil
}
