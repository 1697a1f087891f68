// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/atomicfile"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Ledger lists the network namespaces that have a filter, so that a process without the Enforcer's caches can
// remove them. It is a directory that, like the namespaces, does not outlast a reboot.
type Ledger string

// LedgerIn returns the ledger in the agent's socketDir.
func LedgerIn(socketDir string) Ledger { return Ledger(filepath.Join(socketDir, "filtered")) }

// ledgerEntry is the content of one file.
type ledgerEntry struct {
	Pod   facts.PodRef     `json:"pod"`
	Netns kernel.Namespace `json:"netns"`

	file string
}

func (l Ledger) fileOf(key journal.Key) string {
	return filepath.Join(string(l), url.PathEscape(string(key))+".json")
}

func (l Ledger) add(key journal.Key, entry ledgerEntry) error {
	data, err := json.Marshal(entry)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(l.fileOf(key)); err == nil && bytes.Equal(old, data) {
		return nil
	}
	if err := os.MkdirAll(string(l), 0o700); err != nil {
		return err
	}
	return atomicfile.File(l.fileOf(key), 0o600, bytes.NewReader(data))
}

// entries skips what it cannot read.
func (l Ledger) entries() (all []ledgerEntry) {
	files, _ := os.ReadDir(string(l)) // it exists only once a pod has had a filter
	for _, f := range files {
		entry := ledgerEntry{file: filepath.Join(string(l), f.Name())}
		data, err := os.ReadFile(entry.file)
		if err == nil && json.Unmarshal(data, &entry) == nil && entry.Netns.Path != "" { // an empty path would mean the host's
			all = append(all, entry)
		}
	}
	return all
}

// prune forgets the namespaces that are gone.
func (l Ledger) prune() {
	for _, entry := range l.entries() {
		if _, err := os.Stat(entry.Netns.Path); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(entry.file) // the next round tries again
		}
	}
}

// RemoveAll removes the filter of every listed pod, and describes each failure.
func (l Ledger) RemoveAll() (failures []string) {
	for _, f := range l.removeFilters() {
		failures = append(failures, f.Pod.String()+": "+f.Error())
	}
	return failures
}

// removeFilters returns the pods that keep their filters.
func (l Ledger) removeFilters() (left []Fault) {
	for _, entry := range l.entries() {
		if err := removeFilter(entry.Netns); err != nil {
			left = append(left, Fault{Pod: entry.Pod, Why: fmt.Errorf("policies are turned off, but the pod keeps its last rules (%w); recreate the pod", err)})
		} else {
			_ = os.Remove(entry.file) // removing the filter again would do no harm
		}
	}
	return left
}

func removeFilter(netns kernel.Namespace) error {
	// Without policy.enabled the directory is not mounted, and every namespace would look as if it were gone.
	if _, err := os.Stat(filepath.Dir(netns.Path)); err != nil {
		return errors.New("the agent no longer has access to its network namespace")
	}
	ns, err := netns.Open()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer ns.Close()
	return ns.RemoveFilters()
}
