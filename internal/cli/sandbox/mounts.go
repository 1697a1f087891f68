// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// covered returns the directories that plugins write to. The sandbox mounts a tmpfs over each.
func covered() []string { return []string{"/run", "/var/lib", "/var/log", "/tmp"} }

// setUpMounts makes the inherited mounts read-only and covers the writable directories. The
// directories in keep stay visible at their paths.
func setUpMounts(keep []string) error {
	kept, err := openCovered(keep)
	defer func() {
		for _, f := range kept {
			f.Close()
		}
	}()
	if err != nil {
		return err
	}

	readOnly := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	if err := unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, readOnly); err != nil {
		return fmt.Errorf("remount the host's files read-only: %w", err)
	}
	for _, dir := range covered() {
		mode := "mode=755"
		if dir == "/tmp" {
			mode = "mode=1777"
		}
		err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, mode)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("mount tmpfs on %s: %w", dir, err)
		}
	}

	// /proc and /sys must be remounted to reflect the new PID and network namespaces.
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := unix.Mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	return bindBack(kept)
}

// openCovered opens the directories in keep that a tmpfs will hide.
func openCovered(keep []string) ([]*os.File, error) {
	var open []*os.File
	for _, dir := range keep {
		under := func(c string) bool { return dir == c || strings.HasPrefix(dir, c+"/") }
		if !slices.ContainsFunc(covered(), under) {
			continue
		}
		f, err := os.Open(dir)
		if err != nil {
			return open, fmt.Errorf("open directory: %w", err)
		}
		open = append(open, f)
	}
	return open, nil
}

// bindBack bind-mounts open directories at their original paths.
func bindBack(dirs []*os.File) error {
	for _, f := range dirs {
		if err := os.MkdirAll(f.Name(), 0o755); err != nil {
			return fmt.Errorf("create mount point: %w", err)
		}
		source := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
		if err := unix.Mount(source, f.Name(), "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("bind-mount %s: %w", f.Name(), err)
		}
	}
	return nil
}

// realDir resolves a directory to an absolute path without symlinks.
func realDir(path string) (string, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("find directory %s: %w", path, err)
	}
	abs, err = filepath.EvalSymlinks(abs)
	if err != nil {
		return "", fmt.Errorf("find directory: %w", err)
	}
	info, err := os.Stat(abs)
	if err != nil {
		return "", fmt.Errorf("find directory: %w", err)
	}
	if !info.IsDir() {
		return "", fmt.Errorf("%s is not a directory", path)
	}
	return abs, nil
}
