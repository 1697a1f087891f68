// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/socket"
)

func (l Launcher) owns(pid int) bool { return l.Pod != "" && l.Processes.podOf(pid) == l.Pod }

func (l Launcher) dial(ctx context.Context, pid int) (net.Conn, error) {
	root, err := unix.Open(filepath.Join(l.Processes.proc, strconv.Itoa(pid), "root"), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open root: %w", err)
	}
	defer unix.Close(root)
	if !l.owns(pid) { // the PID was reused
		return nil, fs.ErrNotExist
	}
	for _, path := range sockets {
		conn, err := dialIn(ctx, root, path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if err := l.verifyPeer(conn); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", path, err), conn.Close())
		}
		return conn, nil
	}
	return nil, fs.ErrNotExist
}

// dialIn connects to a socket under root without following links out of it.
func dialIn(ctx context.Context, root int, path string) (*net.UnixConn, error) {
	fd, err := unix.Openat2(root, path, &unix.OpenHow{
		Flags:   unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return nil, err
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return nil, errors.New("not a socket")
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", "/proc/self/fd/"+strconv.Itoa(fd))
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}

// verifyPeer checks that the listener belongs to the pod.
func (l Launcher) verifyPeer(conn *net.UnixConn) error {
	peer, err := socket.Peer(conn)
	if err != nil {
		return err
	}
	if peer.Pid == 0 {
		return errors.New("the process that listens on the libvirt socket is not visible; run weft-agent with hostPID")
	}
	if !l.owns(int(peer.Pid)) {
		return fmt.Errorf("refusing the libvirt socket: process %d listens on it but does not belong to the launcher pod; check the pod's volumes", peer.Pid)
	}
	return nil
}
