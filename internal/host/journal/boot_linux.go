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

// ShareBootID writes the boot ID into dir if it is not the kernel's.
func ShareBootID(dir string) error {
	if !bootIDIsOverridden() {
		return nil
	}
	id := BootID()
	if SharedBootID(dir) == id {
		return nil
	}

	if err := writeSharedBootID(dir, id); err != nil {
		return fmt.Errorf("share the node's boot ID with the agent: %w", err)
	}
	return nil
}

// bootIDIsOverridden reports whether a file is mounted over the kernel's boot ID.
func bootIDIsOverridden() bool {
	var fs unix.Statfs_t
	if err := unix.Statfs(bootIDPath, &fs); err != nil {
		return false // there is no boot ID at all
	}
	return fs.Type != unix.PROC_SUPER_MAGIC
}

func writeSharedBootID(dir, id string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return atomicfile.File(filepath.Join(dir, sharedBootID), 0o644, strings.NewReader(id+"\n"))
}
