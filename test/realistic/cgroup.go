// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package realistic

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// A Cgroup counts all memory that a container's limit would apply to, including that of the kernel.
type Cgroup struct {
	tb       testing.TB
	dir      string
	peakFile string
}

// NewCgroup creates a memory cgroup until the benchmark ends, or skips it. That needs root.
func NewCgroup(tb testing.TB) Cgroup {
	tb.Helper()
	root, peakFile := "/sys/fs/cgroup/memory", "memory.max_usage_in_bytes"
	if _, err := os.Stat(root); err != nil { // the host has only cgroup v2
		root, peakFile = "/sys/fs/cgroup", "memory.peak"
	}

	dir, err := os.MkdirTemp(root, "weft-benchmark-") //nolint:usetesting // a cgroup is a directory in this file system
	if err != nil {
		tb.Skipf("needs a cgroup of its own: %v", err)
	}
	tb.Cleanup(func() {
		if err := os.Remove(dir); err != nil {
			tb.Error(err)
		}
	})
	return Cgroup{tb, dir, filepath.Join(dir, peakFile)}
}

// Add makes a command start in the cgroup. Memory that a process has before it is moved would not count.
func (c Cgroup) Add(cmd *exec.Cmd) {
	enter := []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(c.dir, "cgroup.procs"), cmd.Path}
	cmd.Args = append(enter, cmd.Args[1:]...)
	cmd.Path = "/bin/sh"
}

// PeakMiB returns the most memory that the cgroup has had.
func (c Cgroup) PeakMiB() float64 {
	c.tb.Helper()
	text, err := os.ReadFile(c.peakFile)
	if err != nil {
		c.tb.Fatal(err)
	}
	peak, err := strconv.ParseFloat(strings.TrimSpace(string(text)), 64)
	if err != nil {
		c.tb.Fatal(err)
	}
	return peak / (1 << 20)
}
