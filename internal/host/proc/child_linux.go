// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"math"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// closeInheritedOnExec keeps children from receiving descriptors that this process inherited.
// It has no effect before Linux 5.11.
func closeInheritedOnExec() { _ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) }

// pollExit waits for a process to exit, if the kernel has pidfds (Linux 5.10). A blocking waitid
// would cost CPU time: the Go runtime wakes up many times while a thread is in a system call.
func pollExit(pid int) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return
	}
	file := os.NewFile(uintptr(fd), "pidfd")
	defer file.Close()
	if conn, err := file.SyscallConn(); err == nil {
		_ = conn.Read(func(fd uintptr) bool {
			ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			return ready > 0 || err != nil
		})
	}
}

func waitNoReap(pid int) error {
	pollExit(pid)
	return unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
}

// DieWithParent makes the kernel kill cmd when the thread that starts it ends. While cmd runs, the caller
// must not enter namespaces, which discards threads.
func DieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL} }
