// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/atomicfile"
)

// LXC and LXD mount a file over a node's boot ID, so that it changes when the node restarts. A pod has
// its own /proc and reads the kernel's ID instead. weft-cni therefore leaves the node's ID in the
// agent's socket directory, which a restart empties.
const (
	bootIDPath   = "/proc/sys/kernel/random/boot_id"
	sharedBootID = "boot-id"
)

// BootID returns the boot ID that this process sees, or "" if it is unavailable.
func BootID() string { return readID(bootIDPath) }

// InitBootID returns the boot ID that PID 1 sees or, without access to that process, BootID.
func InitBootID() string {
	if id := readID("/proc/1/root" + bootIDPath); id != "" {
		return id
	}
	return BootID()
}

// ShareBootID writes the boot ID into dir if it is not the kernel's.
func ShareBootID(dir string) error {
	var fs unix.Statfs_t
	if unix.Statfs(bootIDPath, &fs) != nil || fs.Type == unix.PROC_SUPER_MAGIC || SharedBootID(dir) == BootID() {
		return nil //nolint:nilerr // there is no boot ID to share
	}
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = atomicfile.File(filepath.Join(dir, sharedBootID), 0o644, strings.NewReader(BootID()+"\n"))
	}
	if err != nil {
		return fmt.Errorf("share the node's boot ID with the agent: %w", err)
	}
	return nil
}

// SharedBootID returns what ShareBootID wrote into dir, or "". The file appears with the first CNI call
// after a restart, so do not keep the result.
func SharedBootID(dir string) string {
	if dir == "" {
		return ""
	}
	return readID(filepath.Join(dir, sharedBootID))
}

func readID(path string) string {
	b, _ := os.ReadFile(path) // unavailable is reported as ""
	return strings.TrimSpace(string(b))
}
