// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage is CPU time in milliseconds.
type usage struct {
	CNI     float64 `json:"cni"`     // the program that the runtime calls, and what it leaves running
	Plugins float64 `json:"plugins"` // the delegates and their IPAM plugins
	Daemon  float64 `json:"daemon"`
	API     float64 `json:"api"` // with etcd
}

// own is what a contender's programs use.
func (u usage) own() float64 { return u.CNI + u.Daemon }

func (u usage) total() float64 { return u.own() + u.Plugins + u.API }

// perPod divides the growth since an earlier reading by a number of pods.
func (u usage) perPod(since usage, pods int) usage {
	n := float64(pods)
	return usage{(u.CNI - since.CNI) / n, (u.Plugins - since.Plugins) / n, (u.Daemon - since.Daemon) / n, (u.API - since.API) / n}
}

// medianOf returns the median of one figure over batches.
func medianOf(batches []usage, figure func(usage) float64) float64 {
	var values []float64
	for _, u := range batches {
		values = append(values, figure(u))
	}
	return median(values)
}

// medianUsage returns the median of each component.
func medianUsage(batches []usage) usage {
	return usage{
		medianOf(batches, func(u usage) float64 { return u.CNI }), medianOf(batches, func(u usage) float64 { return u.Plugins }),
		medianOf(batches, func(u usage) float64 { return u.Daemon }), medianOf(batches, func(u usage) float64 { return u.API }),
	}
}

// ownRatio returns the median over runs of the ratio between two contenders' own CPU times. The
// contenders take turns within a run, so a change in the host's speed affects both.
func ownRatio(a, b []usage) float64 {
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i].own() / b[i].own()
	}
	return median(ratios)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// processTime returns the CPU time of a process without its children. It also works for a zombie.
func processTime(pid int) (float64, error) {
	const scheduler = 2 // the kind of clock, in the low three bits of its ID
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduler), &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return milliseconds(time.Duration(t.Nano())), nil
}

// statFields splits /proc/PID/stat after the process' name.
func statFields(stat string) []string {
	return strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
}

// childrenTime returns the CPU time of the children that a process has waited for, in steps of 10 ms.
func childrenTime(pid int) (float64, error) {
	const userField, systemField, tick = 13, 14, 10
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := statFields(string(stat))
	user, errUser := strconv.ParseFloat(fields[userField], 64)
	system, errSystem := strconv.ParseFloat(fields[systemField], 64)
	return (user + system) * tick, errors.Join(errUser, errSystem)
}

// childrenOf returns the IDs of a process' children.
func childrenOf(parent int) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		stat, _ := os.ReadFile(file) // it may have exited
		if fields := statFields(string(stat)); len(fields) > 1 && fields[1] == strconv.Itoa(parent) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// exitTimes waits until a child has exited, but does not reap it. It returns the CPU time of the child
// and of its descendants.
func exitTimes(pid int) (own, descendants float64, err error) {
	var all unix.Rusage
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, &all)
	}
	if err != nil {
		return 0, 0, fmt.Errorf("wait for process %d: %w", pid, err)
	}
	own, err = processTime(pid)
	return own, milliseconds(time.Duration(all.Utime.Nano()+all.Stime.Nano())) - own, err
}

// account adds the CPU time of a CNI call to the node's.
func (n *node) account(cmd *exec.Cmd) {
	own, plugins, err := exitTimes(cmd.Process.Pid)
	if n.column == alone {
		own, plugins = 0, own+plugins
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls.CNI += own
	n.calls.Plugins += plugins
	n.errCalls = errors.Join(n.errCalls, err)
}

// used returns the CPU time of the node and of the control plane so far.
func (n *node) used() (usage, error) {
	n.mu.Lock()
	u := n.calls
	errs := []error{n.errCalls}
	n.mu.Unlock()
	add := func(to *float64, read func(int) (float64, error), pid int) {
		ms, err := read(pid)
		*to = *to + ms
		errs = append(errs, err)
	}
	add(&u.CNI, childrenTime, n.PID()) // init waits for detached processes
	if n.daemon != nil {
		add(&u.Daemon, processTime, n.daemon.Pid)
		add(&u.Plugins, childrenTime, n.daemon.Pid) // thick Multus runs them from its daemon
	}
	for _, pid := range n.cluster.servers {
		add(&u.API, processTime, pid)
	}
	return u, errors.Join(errs...)
}

// cpuTable renders the contenders' CPU times as Markdown.
func cpuTable(times map[column]usage) string {
	if len(times) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("| Milliseconds | CNI plugin | Delegates | Daemon | API server |\n|---|--:|--:|--:|--:|\n")
	for _, who := range []column{weft, thick, thin, alone} {
		if u, ok := times[who]; ok {
			fmt.Fprintf(&b, "| %s | %.1f | %.1f | %.1f | %.1f |\n", who, u.CNI, u.Plugins, u.Daemon, u.API)
		}
	}
	return b.String()
}
