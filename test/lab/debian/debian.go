// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package debian unpacks Debian packages into a root directory of their own. It installs nothing on the host.
package debian

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// Root returns a root directory, below dir, with the packages and their dependencies. On first use it unpacks
// them and calls configure, which stands in for their scripts.
func Root(ctx context.Context, dir string, packages []string, configure func(root string) error, progress io.Writer) (string, error) {
	return RootFor(ctx, runtime.GOARCH, dir, packages, configure, progress)
}

// RootFor is like Root, for the architecture amd64 or arm64.
func RootFor(ctx context.Context, arch, dir string, packages []string, configure func(root string) error, progress io.Writer) (string, error) {
	root := filepath.Join(dir, "root")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(root); err == nil {
		return root, nil
	}
	fmt.Fprintln(progress, "lab: downloading", strings.Join(packages, ", "))
	debs, err := fetch(ctx, arch, filepath.Join(dir, "apt"), packages)
	if err != nil {
		return "", err
	}
	tmp := root + ".tmp"
	if err := unpack(ctx, debs, tmp); err != nil {
		return "", err
	}
	if err := configure(tmp); err != nil {
		return "", err
	}
	return root, os.Rename(tmp, root)
}

// fetch downloads the packages with all dependencies. It uses the host's apt sources but none of its
// apt state.
func fetch(ctx context.Context, arch, dir string, packages []string) ([]string, error) {
	for _, d := range []string{"state/lists/partial", "cache/archives/partial"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return nil, err
		}
	}
	status := filepath.Join(dir, "status")
	if err := os.WriteFile(status, nil, 0o644); err != nil {
		return nil, err
	}

	apt := func(args ...string) error {
		options := []string{
			"-o", "Dir::State=" + filepath.Join(dir, "state"), "-o", "Dir::State::status=" + status,
			"-o", "Dir::Cache=" + filepath.Join(dir, "cache"), "-o", "APT::Sandbox::User=root", "-q",
			"-o", "APT::Architecture=" + arch, "-o", "APT::Architectures=" + arch,
		}
		cmd := exec.CommandContext(ctx, "apt-get", append(options, args...)...)
		cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C")
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("apt-get %s: %w\n%s", strings.Join(args, " "), err, stderr.Bytes())
		}
		return nil
	}

	if err := apt("update"); err != nil {
		return nil, err
	}
	if err := apt(append([]string{"install", "-y", "--no-install-recommends", "--download-only"}, packages...)...); err != nil {
		return nil, err
	}
	return filepath.Glob(filepath.Join(dir, "cache/archives/*.deb"))
}

// unpack extracts the packages without running their scripts.
func unpack(ctx context.Context, debs []string, root string) error {
	if err := os.RemoveAll(root); err != nil {
		return err
	}
	for _, d := range []string{"bin", "sbin", "lib", "lib64"} { // merged /usr
		if err := os.MkdirAll(filepath.Join(root, "usr", d), 0o755); err != nil {
			return err
		}
		if err := os.Symlink("usr/"+d, filepath.Join(root, d)); err != nil {
			return err
		}
	}
	for _, deb := range debs {
		if out, err := exec.CommandContext(ctx, "dpkg-deb", "-x", deb, root).CombinedOutput(); err != nil {
			return fmt.Errorf("unpack %s: %w\n%s", deb, err, out)
		}
	}
	return nil
}
