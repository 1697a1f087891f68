// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const cgroupRoot = "/sys/fs/cgroup"

// unified reports whether the host uses only cgroup v2.
func unified() bool {
	var s unix.Statfs_t
	return unix.Statfs(cgroupRoot, &s) == nil && s.Type == unix.CGROUP2_SUPER_MAGIC
}

// hierarchies returns the roots of all cgroup hierarchies. On hybrid hosts this includes the v2
// hierarchy, which has no controllers but which runc uses to track processes.
func hierarchies() ([]string, error) {
	if unified() {
		return []string{cgroupRoot}, nil
	}
	entries, err := os.ReadDir(cgroupRoot)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, e := range entries {
		if e.IsDir() { // skip symlinks, which are aliases
			all = append(all, filepath.Join(cgroupRoot, e.Name()))
		}
	}
	return all, nil
}

// makeCgroup creates a cgroup in every hierarchy. Each node needs its own, because kubelets that share
// a cgroup root delete each other's pods.
func makeCgroup(name string) error {
	all, err := hierarchies()
	if err != nil {
		return err
	}
	for _, h := range all {
		dir := filepath.Join(h, name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		if unified() {
			if err := enableControllers(h, dir); err != nil {
				return err
			}
		}

		// A v1 cpuset accepts no processes until these are set.
		for _, f := range []string{"cpuset.cpus", "cpuset.mems"} {
			value, err := os.ReadFile(filepath.Join(h, f))
			if unified() || errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, f), value, 0o644)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// enableControllers makes the v2 controllers usable by the children of dir.
func enableControllers(parent, dir string) error {
	controllers, err := os.ReadFile(filepath.Join(parent, "cgroup.controllers"))
	if err != nil {
		return err
	}
	for _, d := range []string{parent, dir} {
		for c := range strings.FieldsSeq(string(controllers)) {
			err := os.WriteFile(filepath.Join(d, "cgroup.subtree_control"), []byte("+"+c), 0o644)
			if err != nil && slices.Contains([]string{"cpu", "cpuset", "hugetlb", "memory", "pids"}, c) {
				return fmt.Errorf("enable the %s controller, which the kubelet needs (a Docker container needs --cgroupns=host): %w", c, err)
			}
		}
	}
	return nil
}

// removeCgroup removes a cgroup tree, waiting for its killed processes to exit.
func removeCgroup(name string) error {
	all, err := hierarchies()
	if err != nil {
		return err
	}
	deadline := time.Now().Add(10 * time.Second)
	for _, h := range all {
		dir := filepath.Join(h, name)
		for {
			err := removeTree(dir)
			if err == nil {
				break
			}
			if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
				return fmt.Errorf("remove cgroup: %w", err)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	return nil
}

// removeTree removes directories bottom-up. The files in cgroupfs cannot be unlinked.
func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return unix.Rmdir(dir)
}
