// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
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

// loadAverage returns the one-minute load average.
func loadAverage() (load float64) {
	content, _ := os.ReadFile("/proc/loadavg")
	fmt.Sscan(string(content), &load)
	return load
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
