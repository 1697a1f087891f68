// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package socket creates the agent's Unix sockets and identifies their peers.
//
// A socket appears at its path atomically, already listening and with its final mode. A stale socket
// is replaced, but other files and a newer server's socket are never removed. Callers must keep two
// servers from starting on one path at the same time.
package socket

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Suffix is appended to the path during creation, so it counts toward the path length limit.
const Suffix = ".new"

// socket is one socket file.
type socket struct {
	*net.UnixListener
	path string
	own  fs.FileInfo
}

// create makes the socket under a temporary name, sets its mode and renames it to path.
func create(path string, mode fs.FileMode) (*socket, error) {
	if err := checkDir(filepath.Dir(path)); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	temp := path + Suffix
	for _, p := range []string{path, temp} {
		info, err := os.Lstat(p)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, fmt.Errorf("check socket: %w", err)
		case info.Mode().Type() != fs.ModeSocket:
			return nil, fmt.Errorf("listen on %s: %s exists and is not a socket", path, p)
		}
	}
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove stale socket: %w", err)
	}

	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: temp, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false) // by then it has another name
	s := &socket{UnixListener: l, path: path}

	err = os.Chmod(temp, mode)
	if err == nil {
		s.own, err = os.Lstat(temp)
	}
	if err == nil {
		err = os.Rename(temp, path)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on %s: put socket in place: %w", path, err), l.Close(), os.Remove(temp))
	}
	return s, nil
}

// checkDir rejects a directory in which another user could replace the socket.
func checkDir(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("check directory %s: %w", path, err)
	}
	switch {
	case st.Uid != 0 && int(st.Uid) != os.Geteuid():
		return fmt.Errorf("directory %s belongs to user %d, who could replace the socket", path, st.Uid)
	case st.Mode&0o022 != 0:
		return fmt.Errorf("other users can write to directory %s (mode %04o) and could replace the socket", path, st.Mode&0o7777)
	}
	return nil
}

// Close ends listening and removes the file, if it is still this socket's.
func (s *socket) Close() error {
	if s.inPlace() {
		_ = os.Remove(s.path) // a stale socket is harmless
	}
	return s.UnixListener.Close()
}

// inPlace reports whether the path still refers to this socket.
func (s *socket) inPlace() bool {
	info, err := os.Lstat(s.path)
	// Inode numbers can be reused, so compare the mtime too.
	return err == nil && os.SameFile(info, s.own) && info.ModTime().Equal(s.own.ModTime())
}
