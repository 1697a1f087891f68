// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/test/lab/box"
	"github.com/weftnet/weft/test/lab/vm/bootconfig"
)

// switchRoot makes root the root file system and moves the existing mounts into it. runc needs this,
// because pivot_root fails on an initramfs.
func switchRoot(root string) error {
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	for _, at := range []string{"/proc", "/sys", "/dev", "/run", "/tmp", "/share"} {
		target := filepath.Join(root, at)
		if err := os.MkdirAll(target, 0o755); err != nil {
			return err
		}
		if err := unix.Mount(at, target, "", unix.MS_MOVE, ""); err != nil {
			return fmt.Errorf("move mount %s: %w", at, err)
		}
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := unix.Mount(".", "/", "", unix.MS_MOVE, ""); err != nil {
		return fmt.Errorf("move root: %w", err)
	}
	if err := unix.Chroot("."); err != nil {
		return fmt.Errorf("change root: %w", err)
	}
	if err := os.Chdir("/"); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_SHARED|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("make mounts shared: %w", err)
	}
	return nil
}

// execSystemd replaces this process with systemd. It returns only an error.
func execSystemd() error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	if err := os.WriteFile(bootconfig.Server, self, 0o755); err != nil {
		return err
	}
	const systemd = "/lib/systemd/systemd"
	return unix.Exec(systemd, []string{systemd}, nil)
}

// serve handles box requests on the control port until it is closed.
func serve() error {
	names, err := filepath.Glob("/sys/class/virtio-ports/*/name")
	if err != nil {
		return err
	}
	for _, file := range names {
		name, err := os.ReadFile(file)
		if err != nil || strings.TrimSpace(string(name)) != bootconfig.Port {
			continue
		}
		port, err := os.OpenFile(filepath.Join("/dev", filepath.Base(filepath.Dir(file))), os.O_RDWR, 0)
		if err != nil {
			return err
		}
		return box.Serve(port)
	}
	return fmt.Errorf("serial port %s is not among %v", bootconfig.Port, names)
}
