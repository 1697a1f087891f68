// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// AppArmor returns the files of Debian's apparmor package and the parser's libraries, in the
// format of Options.Files. containerd confines containers only if it finds /sbin/apparmor_parser.
// The package is unpacked rather than installed, which would load profiles on the host.
func (s Store) AppArmor(ctx context.Context) (map[string]string, error) {
	dir, err := s.unpackOnce(ctx, "apparmor", func() (string, error) { return "apparmor", nil }, addSiteTunables)
	if err != nil {
		return nil, err
	}
	files, err := Libraries(ctx, filepath.Join(dir, "sbin/apparmor_parser"))
	if err != nil {
		return nil, err
	}
	return files, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			files[strings.TrimPrefix(path, dir)] = path
		}
		return err
	})
}

// addSiteTunables creates a file that the package's install script would. The tunables include its directory.
func addSiteTunables(root string) error {
	dir := filepath.Join(root, "etc/apparmor.d/tunables/xdg-user-dirs.d")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "site.local"), nil, 0o644)
}
