// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/internal/host/atomicfile"
	"github.com/weftnet/weft/internal/host/regular"
	"github.com/weftnet/weft/internal/host/statedir"
)

const (
	// checkpointName is a file in socketDir, the only directory that the agent can always write. It is
	// lost on reboot, when the records of the previous boot carry the same information.
	checkpointName = "status.json"
	maxCheckpoint  = 16 << 20
)

// checkpointFile stores a Checkpoint on disk.
type checkpointFile struct {
	socketDir, stateDir string
	log                 *slog.Logger
	last                []byte // the last content written
	failed              bool
}

// checkpointJSON is the file format.
type checkpointJSON struct {
	// StateDir guards against a checkpoint that was made for another set of records.
	StateDir string       `json:"stateDir"`
	Pods     []PodEntries `json:"pods"`
}

// FileCheckpoint returns a Checkpoint that is stored in socketDir and loaded once all channels in
// after are closed.
func FileCheckpoint(socketDir, stateDir string, log *slog.Logger, after ...<-chan struct{}) *Checkpoint {
	m := &checkpointFile{socketDir: socketDir, stateDir: filepath.Clean(stateDir), log: log}
	return &Checkpoint{Load: m.load, Save: m.save, After: after}
}

// load reads the checkpoint of the previous agent in this boot.
func (f *checkpointFile) load() []PodEntries {
	if _, err := atomicfile.Leftovers(f.path()); err != nil {
		f.log.Warn("cannot remove temporary network-status checkpoint files", "error", err)
	}
	b, err := regular.Read(f.path(), maxCheckpoint)
	var file checkpointJSON
	if err == nil {
		err = json.Unmarshal(b, &file)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			f.log.Warn("cannot read the network-status checkpoint; pods whose sandbox was deleted while the agent was down may keep stale entries",
				"error", err)
		}
		return nil
	}
	// If the records directory is missing, as with a wrong mount, every sandbox would look deleted.
	if _, err := os.Stat(filepath.Join(f.stateDir, statedir.Attachments)); err != nil || file.StateDir != f.stateDir {
		return nil
	}
	return slices.DeleteFunc(file.Pods, func(p PodEntries) bool { return p.UID == "" })
}

func (f *checkpointFile) path() string { return filepath.Join(f.socketDir, checkpointName) }

// save writes the checkpoint if it changed or its file was removed.
func (f *checkpointFile) save(all []PodEntries) {
	b, err := json.Marshal(checkpointJSON{StateDir: f.stateDir, Pods: append([]PodEntries{}, all...)})
	if _, gone := os.Lstat(f.path()); err == nil && gone == nil && bytes.Equal(b, f.last) {
		return
	}
	if err == nil {
		err = atomicfile.File(f.path(), 0o600, bytes.NewReader(b))
	}
	switch {
	case err == nil:
		f.last = b
	case !f.failed: // log only the first of consecutive failures
		f.log.Warn("cannot write the network-status checkpoint to socketDir; retrying", "error", err)
	}
	f.failed = err != nil
}
