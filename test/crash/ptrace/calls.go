// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package ptrace

import (
	"maps"

	"golang.org/x/sys/unix"
)

// call describes a counted system call.
type call struct {
	name string
	path int                  // the argument that is a file's name, -1 = none
	only func([6]uint64) bool // further condition on the arguments, nil = none
}

// counted lists the system calls that affect or wait for something outside the process.
//
// A kill at any other call is equivalent to a kill at the next counted one. That covers queries (stat,
// readlink), process-local changes (pipe, dup, mmap, new threads) and the Go runtime's waiting (futex,
// epoll). Reads of /proc are skipped too, as their number depends on the host.
var counted = all()

func all() map[uint64]call {
	m := map[uint64]call{
		unix.SYS_OPENAT:          {"openat", 1, nil},
		unix.SYS_OPENAT2:         {"openat2", 1, nil},
		unix.SYS_CLOSE:           {"close", -1, nil},
		unix.SYS_READ:            {"read", -1, nil},
		unix.SYS_READV:           {"readv", -1, nil},
		unix.SYS_PREAD64:         {"pread64", -1, nil},
		unix.SYS_WRITE:           {"write", -1, nil},
		unix.SYS_WRITEV:          {"writev", -1, nil},
		unix.SYS_PWRITE64:        {"pwrite64", -1, nil},
		unix.SYS_SENDFILE:        {"sendfile", -1, nil},
		unix.SYS_SPLICE:          {"splice", -1, nil},
		unix.SYS_COPY_FILE_RANGE: {"copy_file_range", -1, nil},
		unix.SYS_FSYNC:           {"fsync", -1, nil},
		unix.SYS_FDATASYNC:       {"fdatasync", -1, nil},
		unix.SYS_FTRUNCATE:       {"ftruncate", -1, nil},
		unix.SYS_TRUNCATE:        {"truncate", 0, nil},
		unix.SYS_FALLOCATE:       {"fallocate", -1, nil},
		unix.SYS_FLOCK:           {"flock", -1, nil},
		unix.SYS_FCNTL:           {"fcntl", -1, isLock},
		unix.SYS_RENAMEAT:        {"renameat", 1, nil},
		unix.SYS_RENAMEAT2:       {"renameat2", 1, nil},
		unix.SYS_LINKAT:          {"linkat", 1, nil},
		unix.SYS_SYMLINKAT:       {"symlinkat", 0, nil},
		unix.SYS_UNLINKAT:        {"unlinkat", 1, nil},
		unix.SYS_MKDIRAT:         {"mkdirat", 1, nil},
		unix.SYS_MKNODAT:         {"mknodat", 1, nil},
		unix.SYS_FCHMOD:          {"fchmod", -1, nil},
		unix.SYS_FCHMODAT:        {"fchmodat", 1, nil},
		unix.SYS_FCHMODAT2:       {"fchmodat2", 1, nil},
		unix.SYS_FCHOWN:          {"fchown", -1, nil},
		unix.SYS_FCHOWNAT:        {"fchownat", 1, nil},
		unix.SYS_UTIMENSAT:       {"utimensat", 1, nil},
		unix.SYS_FSETXATTR:       {"fsetxattr", -1, nil},

		unix.SYS_CLONE:             {"clone", -1, isProcess},
		unix.SYS_CLONE3:            {"clone3", -1, nil},
		unix.SYS_EXECVE:            {"execve", 0, nil},
		unix.SYS_EXECVEAT:          {"execveat", 1, nil},
		unix.SYS_WAIT4:             {"wait4", -1, nil},
		unix.SYS_WAITID:            {"waitid", -1, nil},
		unix.SYS_KILL:              {"kill", -1, nil},
		unix.SYS_PIDFD_OPEN:        {"pidfd_open", -1, nil},
		unix.SYS_PIDFD_SEND_SIGNAL: {"pidfd_send_signal", -1, nil},
		unix.SYS_PIDFD_GETFD:       {"pidfd_getfd", -1, nil},
		unix.SYS_SETPGID:           {"setpgid", -1, nil},
		unix.SYS_EXIT_GROUP:        {"exit_group", -1, nil},

		unix.SYS_SOCKET:     {"socket", -1, nil},
		unix.SYS_SOCKETPAIR: {"socketpair", -1, nil},
		unix.SYS_BIND:       {"bind", -1, nil},
		unix.SYS_LISTEN:     {"listen", -1, nil},
		unix.SYS_ACCEPT4:    {"accept4", -1, nil},
		unix.SYS_CONNECT:    {"connect", -1, nil},
		unix.SYS_SENDTO:     {"sendto", -1, nil},
		unix.SYS_SENDMSG:    {"sendmsg", -1, nil},
		unix.SYS_RECVFROM:   {"recvfrom", -1, nil},
		unix.SYS_RECVMSG:    {"recvmsg", -1, nil},
		unix.SYS_SETSOCKOPT: {"setsockopt", -1, nil},
		unix.SYS_SHUTDOWN:   {"shutdown", -1, nil},

		unix.SYS_SETNS:   {"setns", -1, nil},
		unix.SYS_UNSHARE: {"unshare", -1, nil},
		unix.SYS_MOUNT:   {"mount", 1, nil},
		unix.SYS_UMOUNT2: {"umount2", 0, nil},
	}
	maps.Copy(m, older())
	return m
}

// isLock reports whether an fcntl call is a locking command.
func isLock(args [6]uint64) bool {
	switch args[1] {
	case unix.F_SETLK, unix.F_SETLKW, unix.F_OFD_SETLK, unix.F_OFD_SETLKW:
		return true
	default:
		return false
	}
}

// isProcess reports whether a clone creates a process rather than a thread. The flags are the first
// argument on both architectures.
func isProcess(args [6]uint64) bool { return args[0]&unix.CLONE_THREAD == 0 }
