// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weftnet/weft/internal/host/atomicfile"
)

// PrivateDir opens a subdirectory of the state directory, durably creating both with mode 0700 if
// needed. It rejects a symlink, another owner and group or world write access, because anyone who can
// edit records can make Weft run arbitrary binaries.
func PrivateDir(path string) (*os.File, error) {
	f, err := openDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = errors.Join(makePrivate(filepath.Dir(path)), makePrivate(path)); err == nil {
			f, err = openDir(path)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open directory: %w", err)
	}
	// The state directory itself may be a symlink.
	if err := checkOwner(os.Stat(filepath.Dir(path))); err != nil {
		return nil, errors.Join(fmt.Errorf("open directory %s: %w", filepath.Dir(path), err), f.Close())
	}
	if err := checkOwner(f.Stat()); err != nil {
		return nil, errors.Join(fmt.Errorf("open directory %s: %w", path, err), f.Close())
	}
	return f, nil
}

func openDir(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
}

func makePrivate(dir string) error {
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(filepath.Dir(dir), 0o755); err == nil {
			err = os.Mkdir(dir, 0o700)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(dir))
}

func checkOwner(info fs.FileInfo, err error) error {
	if err != nil {
		return err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok || !info.IsDir():
		return errors.New("it is not a directory")
	case int(st.Uid) != os.Geteuid():
		return fmt.Errorf("it belongs to user %d", st.Uid)
	case info.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("other users can write to it (mode %04o); run chmod go-w", info.Mode().Perm())
	}
	return nil
}
