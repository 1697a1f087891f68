// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Stat holds fields of /proc/PID/stat.
type Stat struct {
	Name          string
	Alive         bool // false once all threads have ended
	Parent, Group int
	Start         uint64 // clock ticks since boot; it tells a reused PID apart
}

// ReadStat describes a process.
func ReadStat(pid int) (Stat, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Stat{}, err
	}
	return parseStat(string(b))
}

// parseStat counts fields from the last parenthesis, because the name may contain any bytes.
func parseStat(line string) (Stat, error) {
	open, end := strings.IndexByte(line, '('), strings.LastIndexByte(line, ')')
	fields := strings.Fields(line[end+1:]) // starts at field 3
	if open < 0 || end < open || len(fields) < 20 {
		return Stat{}, fmt.Errorf("parse process stat %.80q: too few fields", line)
	}
	parent, parentErr := strconv.Atoi(fields[1])
	group, groupErr := strconv.Atoi(fields[2])
	threads, threadsErr := strconv.Atoi(fields[17])
	start, startErr := strconv.ParseUint(fields[19], 10, 64)
	if err := errors.Join(parentErr, groupErr, threadsErr, startErr); err != nil {
		return Stat{}, fmt.Errorf("parse process stat: %w", err)
	}

	// The state is that of the main thread, which can end before the others.
	mainThreadEnded := fields[0] == "Z" || fields[0] == "X"
	alive := !mainThreadEnded || threads > 1
	return Stat{Name: line[open+1 : end], Alive: alive, Parent: parent, Group: group, Start: start}, nil
}

// PIDs lists the visible processes.
func PIDs() ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var pids []int
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}
