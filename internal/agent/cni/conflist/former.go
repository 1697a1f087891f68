// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/host/atomicfile"
)

// ownName is part of the name of every file that an agent publishes. It is also the network's name in hand-written
// conflists, in FormerFile, and in the conflists of releases up to 0.2.0.
const ownName = "weft"

// FormerFile is a second conflist that releases up to 0.13.0 left on each node.
const FormerFile = "zz-weft.conflist"

// removeFormerFile deletes FormerFile, whose copy of the primary network nothing updates any more.
func (o Options) removeFormerFile() error {
	path := filepath.Join(o.ConfDir, FormerFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	_, err := atomicfile.Leftovers(path)
	return err
}
