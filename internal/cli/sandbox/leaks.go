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
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/proc"
	"github.com/weftnet/weft/internal/host/statedir"
)

// podLeaks lists the interfaces that remain in a pod after DEL.
func podLeaks(s podSandbox) ([]string, error) {
	n, err := kernel.OpenNetns(s.netns)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	names, err := linkNames(n)
	var left []string
	for _, name := range names {
		if name != "lo" {
			left = append(left, fmt.Sprintf("interface %s of pod %s/%s", name, s.pod.Namespace, s.pod.Name))
		}
	}
	return left, err
}

// leaks lists the links and addresses that differ from the initial state. It deletes bridges, which
// the bridge plugin keeps on purpose.
func (h *host) leaks(needs hostNeeds) ([]string, error) {
	names, err := linkNames(h.netns)
	if err != nil {
		return nil, err
	}

	var left []string
	for _, name := range names {
		if slices.Contains(h.links, name) {
			continue
		}
		if slices.Contains(needs.bridges, name) {
			if err := h.netns.RemoveLink(name); err != nil {
				return nil, err
			}
			continue
		}
		left = append(left, "host interface "+name)
	}
	for _, name := range h.links {
		if !slices.Contains(names, name) {
			left = append(left, "host interface "+name+", which was not moved back")
		}
	}

	for _, dir := range needs.dataDirs {
		files, err := filesBelow(dir, isAddress)
		if err != nil {
			return nil, err
		}
		left = append(left, prefixed("address file ", files)...)
	}
	return left, nil
}

// weftLeaks lists remaining records, namespaces and processes.
func weftLeaks() ([]string, error) {
	var left []string
	for _, sub := range []string{statedir.Attachments, statedir.Devices, statedir.Sweep, statedir.Quarantine} {
		files, err := filesBelow(filepath.Join(stateDir, sub), func(string) bool { return true })
		if err != nil {
			return nil, err
		}
		left = append(left, prefixed("record ", files)...)
	}
	files, err := filesBelow(netnsDir, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	left = append(left, prefixed("network namespace ", files)...)
	// "weft-cni announce" takes a moment to notice that its link is gone.
	processes, err := ownProcesses()
	for end := time.Now().Add(time.Second); len(processes) > 0 && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond) //nolint:forbidigo // there is no event for the end of a detached process
		processes, err = ownProcesses()
	}
	return append(left, prefixed("process ", processes)...), err
}

func prefixed(prefix string, names []string) []string {
	var all []string
	for _, n := range names {
		all = append(all, prefix+n)
	}
	return all
}

// isAddress reports whether a file of host-local is an address reservation.
func isAddress(name string) bool {
	return name != "lock" && !strings.HasPrefix(name, "last_reserved_ip.")
}

// filesBelow lists the matching files under dir, which may not exist.
func filesBelow(dir string, match func(name string) bool) ([]string, error) {
	var files []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && match(d.Name()) {
			files = append(files, path)
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for files: %w", err)
	}
	return files, nil
}

// ownProcesses lists this process's descendants. That excludes shells started with nsenter.
func ownProcesses() ([]string, error) {
	// Reap zombies first.
	for {
		pid, err := unix.Wait4(-1, nil, unix.WNOHANG, nil)
		if pid <= 0 || err != nil {
			break
		}
	}
	pids, err := proc.PIDs()
	if err != nil {
		return nil, err
	}
	parents := map[int]int{}
	names := map[int]string{}
	for _, pid := range pids {
		if p, err := proc.ReadStat(pid); err == nil {
			names[pid] = p.Name
			parents[pid] = p.Parent
		}
	}
	var all []string
	for pid, name := range names {
		if pid != os.Getpid() && descends(pid, os.Getpid(), parents) {
			all = append(all, fmt.Sprintf("%d (%s)", pid, name))
		}
	}
	slices.Sort(all)
	return all, nil
}

func descends(pid, from int, parents map[int]int) bool {
	for range len(parents) {
		if pid = parents[pid]; pid == from {
			return true
		}
	}
	return false
}
