// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/host/atomicfile"
	"github.com/weftnet/weft/internal/host/regular"
)

// AddPlugins copies the named CNI plugins from the directory of Source into BinDir and
// returns those it copied. It never replaces an existing entry, not even a broken symlink:
// its target may exist on the host without being mounted here.
func AddPlugins(o Options, names []string) (added []string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	source, err := o.source()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if name != filepath.Base(name) || !filepath.IsLocal(name) {
			return added, fmt.Errorf("install plugin %q: the name must not be empty or contain a directory", name)
		}
		switch err := copyNew(filepath.Join(filepath.Dir(source), name), filepath.Join(o.BinDir, name)); {
		case err == nil:
			added = append(added, name)
		case !errors.Is(err, fs.ErrExist):
			return added, fmt.Errorf("install plugin %q: %w", name, err)
		}
	}
	return added, nil
}

// copyNew copies a binary atomically, or fails with fs.ErrExist.
func copyNew(from, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return fs.ErrExist
	}
	content, err := regular.Read(from, maxFile)
	if err != nil {
		return err
	}
	staged := filepath.Join(filepath.Dir(to), ".weft-staged-plugin")
	if _, err := atomicfile.Leftovers(staged); err != nil {
		return binDirError(err)
	}
	if err := atomicfile.File(staged, pluginMode, bytes.NewReader(content)); err != nil {
		return binDirError(err)
	}
	// Unlike rename, link fails if another installer has created the file in the meantime.
	return errors.Join(os.Link(staged, to), os.Remove(staged))
}
