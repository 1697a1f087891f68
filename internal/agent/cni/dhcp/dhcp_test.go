// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOwnerCanEnterTheDirectoryThatTuningCreated(t *testing.T) {
	for before, after := range map[os.FileMode]os.FileMode{0o600: 0o700, 0o755: 0o755} {
		dir := t.TempDir()
		require.NoError(t, os.Chmod(dir, before))

		openToOwner(dir)

		info, err := os.Stat(dir)
		require.NoError(t, err)
		assert.Equal(t, after, info.Mode().Perm())
	}
}
