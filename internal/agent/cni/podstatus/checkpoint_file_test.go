// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/host/statedir"
)

// A checkpoint that was removed from /run is written again although its content is unchanged.
func TestCheckpointDeleted(t *testing.T) {
	m := &checkpointFile{socketDir: t.TempDir(), stateDir: "/s", log: slog.New(slog.DiscardHandler)}
	for range 2 {
		m.save(nil)
		if err := os.Remove(m.path()); err != nil {
			t.Error(err)
		}
	}
}

// The checkpoint of the first release still loads.
func TestCheckpointV1(t *testing.T) {
	b, err := os.ReadFile("testdata/v1/" + checkpointName)
	dir := t.TempDir()
	b = bytes.ReplaceAll(b, []byte("/run/case/state"), []byte(dir))
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, checkpointName), b, 0o600), os.Mkdir(filepath.Join(dir, statedir.Attachments), 0o700)); err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(FileCheckpoint(dir, dir, slog.New(slog.DiscardHandler)).Load())
	if want := "[{default web uid-web [{default/storage  idweb} {default/storage net1 idweb} {pods  idweb} {pods eth0 idweb}]}]"; got != want {
		t.Errorf("loaded %s, want %s", got, want)
	}
}
