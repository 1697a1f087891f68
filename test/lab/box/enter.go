// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package box

import (
	"fmt"
	"net"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// StartInside starts cmd in all namespaces of the box. cmd.Path is resolved in the box's root. The
// caller must wait for cmd.
func (b *Box) StartInside(cmd *exec.Cmd) error {
	return onThread(func() error { return startIn(b.PID(), cmd, "net", "uts", "ipc", "pid", "mnt") })
}

// StartOnNetwork starts cmd in the box's network namespace only.
func (b *Box) StartOnNetwork(cmd *exec.Cmd) error {
	return onThread(func() error { return startIn(b.PID(), cmd, "net") })
}

// StartIn is StartInside for a box owned by another process, identified by the PID of its init.
func StartIn(pid int, cmd *exec.Cmd) error {
	return onThread(func() error { return startIn(pid, cmd, "net", "uts", "ipc", "pid", "mnt") })
}

// onThread runs f on a thread that stays locked, so that the runtime discards it afterwards. It avoids
// the main thread, which cannot be discarded and whose namespaces /proc/self shows.
func onThread(f func() error) error {
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread() //nolint:forbidigo // the lab is not linked with internal/host
		if unix.Gettid() == unix.Getpid() {
			result <- onThread(f)
			runtime.UnlockOSThread()
			return
		}
		result <- f()
	}()
	return <-result
}

// Listen opens a TCP listener in the box's network namespace.
func (b *Box) Listen(address string) (l net.Listener, err error) {
	err = onThread(func() error {
		if err := enter(b.PID(), "net"); err != nil {
			return err
		}
		l, err = net.Listen("tcp", address)
		return err
	})
	return l, err
}

func startIn(pid int, cmd *exec.Cmd, kinds ...string) error {
	if err := enter(pid, kinds...); err != nil {
		return err
	}
	return cmd.Start()
}

// enter moves the thread into namespaces of a process.
func enter(pid int, kinds ...string) error {
	// Entering a mount namespace requires a root and working directory not shared with other threads.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("unshare CLONE_FS: %w", err)
	}
	fds := make([]int, 0, len(kinds))
	defer func() {
		for _, fd := range fds {
			unix.Close(fd)
		}
	}()
	// Open all namespaces first, because entering the mount namespace changes /proc.
	for _, kind := range kinds {
		fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/%s", pid, kind), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open %s namespace of pid %d: %w", kind, pid, err)
		}
		fds = append(fds, fd)
	}
	for i, fd := range fds {
		if err := unix.Setns(fd, 0); err != nil {
			return fmt.Errorf("enter %s namespace of pid %d: %w", kinds[i], pid, err)
		}
	}
	return nil
}
