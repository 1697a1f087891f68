// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"bytes"
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"
)

// sysDir is an open sysfs directory. It uses a raw descriptor because the extra system calls of
// os.File dominate a scan of hundreds of functions.
type sysDir struct {
	fd   int
	name string
}

// openDir opens a directory, following symlinks only within sysfs.
func (b *Bus) openDir(name string) (*sysDir, error) {
	file, err := b.sysfs.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return &sysDir{fd: fd, name: name}, nil
}

func (d *sysDir) close() {
	if d != nil {
		unix.Close(d.fd)
	}
}

// open opens an entry without following symlinks.
func (d *sysDir) open(name string, flags int) (int, error) {
	for {
		fd, err := unix.Openat(d.fd, name, flags|unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		switch {
		case err == nil:
			return fd, nil
		case errors.Is(err, unix.ELOOP):
			err = errLink
		case errors.Is(err, unix.EINTR):
			continue
		}
		return -1, d.pathError("open", name, err)
	}
}

func (d *sysDir) pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: path.Join(d.name, name), Err: err}
}

func (d *sysDir) openDir(name string) (*sysDir, error) {
	fd, err := d.open(name, unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return &sysDir{fd: fd, name: name}, nil
}

// errLink rejects a symlinked attribute, which could describe another function.
var errLink = errors.New("unexpected symbolic link")

// pageSize is the maximum length of an attribute or symlink target.
const pageSize = 4096

// read returns an attribute. sysfs delivers it in one read.
func (d *sysDir) read(attr string) (string, error) {
	fd, err := d.open(attr, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	var page [pageSize]byte
	n, err := unix.Read(fd, page[:])
	for errors.Is(err, unix.EINTR) {
		n, err = unix.Read(fd, page[:])
	}
	if err != nil {
		return "", d.pathError("read", attr, err)
	}
	return string(bytes.TrimSpace(page[:n])), nil
}

func (d *sysDir) readlink(name string) (string, error) {
	var page [pageSize]byte
	for {
		n, err := unix.Readlinkat(d.fd, name, page[:])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return "", d.pathError("readlink", name, err)
		}
		return string(page[:n]), nil
	}
}

// names lists the directory. It can be called only once.
func (d *sysDir) names() ([]string, error) {
	var names []string
	var page [2 * pageSize]byte
	for {
		n, err := unix.ReadDirent(d.fd, page[:])
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return names, d.pathError("list", "", err)
		case n <= 0:
			return names, nil
		}
		_, _, names = unix.ParseDirent(page[:n], -1, names)
	}
}
