// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"log/slog"
	"os"
	"testing"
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
