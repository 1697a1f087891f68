// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"
)

// describeHost names the hardware and software. It rejects an in-memory file system for dir, where
// fsync is free.
func describeHost(dir string) (string, error) {
	release, errRelease := os.ReadFile("/proc/sys/kernel/osrelease")
	info, errInfo := os.ReadFile("/proc/cpuinfo")
	mounts, errMounts := os.ReadFile("/proc/self/mountinfo")
	dir, err := filepath.EvalSymlinks(dir)
	if err := errors.Join(errRelease, errInfo, errMounts, err); err != nil {
		return "", err
	}
	kind := fileSystem(string(mounts), dir)
	if kind == "tmpfs" || kind == "ramfs" || kind == "" {
		return "", fmt.Errorf("measure on %q: the state directory must be on a real disk (-state)", kind)
	}
	return fmt.Sprintf("%d cores (%s), Linux %s, %s, Go %s", runtime.NumCPU(), cpuModel(info),
		regexp.MustCompile(`^[0-9.]+`).Find(release), kind, strings.TrimPrefix(runtime.Version(), "go")), nil
}

// maxBusy is the number of cores that other processes may use on an idle host.
const maxBusy = 0.1

// awaitIdle waits until the host is idle, if the results are to be published. It returns the cores in use.
func (b *bench) awaitIdle(ctx context.Context) (float64, error) {
	for start := time.Now(); ; {
		busy, err := b.busy(ctx)
		if err != nil || busy <= maxBusy || b.docs == "" {
			return busy, err
		}
		if time.Since(start) >= b.idle {
			return busy, fmt.Errorf("other processes still use %.2f cores after %v; stop them, or only print the results with -docs=", busy, b.idle)
		}
		fmt.Printf("bench: waiting for an idle host; %.2f cores are in use\n", busy)
	}
}

// busyCores measures the host's use of CPU time for 5 seconds. The load average would still show the
// previous part.
func busyCores(ctx context.Context) (float64, error) {
	before, errBefore := os.ReadFile("/proc/stat")
	errPause := pause(ctx, 5*time.Second)
	after, errAfter := os.ReadFile("/proc/stat")
	const ticks = 5 * 100 // per core in that time
	return float64(busyTicks(after)-busyTicks(before)) / ticks, errors.Join(errBefore, errPause, errAfter)
}

// busyTicks sums the times in /proc/stat during which a core ran something, here or in another VM.
func busyTicks(stat []byte) int64 {
	var user, nice, system, idle, iowait, irq, softirq, steal int64
	fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal)
	return user + nice + system + irq + softirq + steal
}

// cpuModel is the first processor's name in /proc/cpuinfo, "" where it has none.
func cpuModel(info []byte) string {
	for line := range bytes.Lines(info) {
		key, value, _ := bytes.Cut(line, []byte(":"))
		if string(bytes.TrimSpace(key)) == "model name" {
			return string(bytes.TrimSpace(value))
		}
	}
	return ""
}

// fileSystem returns the file system type of dir, an absolute path without symlinks. The longest
// matching mount point wins, and the last one among equals.
func fileSystem(mountinfo, dir string) string {
	best, kind := -1, ""
	for line := range strings.Lines(mountinfo) {
		left, right, ok := strings.Cut(line, " - ")
		fields, types := strings.Fields(left), strings.Fields(right)
		if !ok || len(fields) < 5 || len(types) < 1 {
			continue
		}
		point := strings.TrimSuffix(fields[4], "/")
		if (dir == point || strings.HasPrefix(dir, point+"/")) && len(point) >= best {
			best, kind = len(point), types[0]
		}
	}
	return kind
}
