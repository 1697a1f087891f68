// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package held inspects /proc for leaked references to a deleted pod. A leftover mount, thread or open
// file would keep the pod's namespaces alive.
package held

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Mounts returns an error if the mount table of any process contains text, such as a pod UID.
func Mounts(text string) error {
	files, err := filepath.Glob("/proc/[0-9]*/mountinfo")
	if err != nil {
		return err
	}
	for _, file := range files {
		if mounts, err := os.ReadFile(file); err == nil && bytes.Contains(mounts, []byte(text)) {
			return fmt.Errorf("still mounted according to %s", file)
		}
	}
	return nil
}

// Foreign returns an error if a process has a thread or open file outside its own namespaces.
func Foreign(pid int) error {
	proc := "/proc/" + strconv.Itoa(pid)
	for _, kind := range []string{"mnt", "net", "pid"} {
		if err := threads(proc, kind); err != nil {
			return err
		}
	}
	return files(proc)
}

// threads checks that all threads are in the process's namespace of the given kind.
func threads(proc, kind string) error {
	own, err := os.Readlink(proc + "/ns/" + kind)
	if err != nil {
		return err
	}
	all, err := filepath.Glob(proc + "/task/*/ns/" + kind)
	if err != nil {
		return err
	}
	for _, thread := range all {
		if ns, err := os.Readlink(thread); err == nil && ns != own {
			return fmt.Errorf("%s is %s, not %s", thread, ns, own)
		}
	}
	return nil
}

// files checks that all open files are on mounts of the process's mount namespace.
func files(proc string) error {
	text, err := os.ReadFile(proc + "/mountinfo")
	if err != nil {
		return err
	}
	var mounts []string
	for line := range strings.Lines(string(text)) {
		id, _, _ := strings.Cut(line, " ")
		mounts = append(mounts, id)
	}

	open, err := os.ReadDir(proc + "/fd")
	if err != nil {
		return err
	}
	for _, f := range open {
		path, err := os.Readlink(proc + "/fd/" + f.Name())
		// Skip the standard streams, which the runtime opened, and descriptors without a mount.
		if err != nil || len(f.Name()) == 1 && f.Name() < "3" || !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "/memfd:") {
			continue
		}
		info, err := os.ReadFile(proc + "/fdinfo/" + f.Name())
		if err != nil {
			continue
		}
		_, id, _ := strings.Cut(string(info), "mnt_id:")
		id, _, _ = strings.Cut(id, "\n")
		if id = strings.TrimSpace(id); !slices.Contains(mounts, id) {
			return fmt.Errorf("file descriptor %s (%s) is on mount %s of another mount namespace", f.Name(), path, id)
		}
	}
	return nil
}
