// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// refuseIPv6Sockets gives the processes that the test starts the error of a kernel with ipv6.disable=1.
// Unlike on that kernel, links still accept IPv6 addresses.
func refuseIPv6Sockets(t *testing.T) {
	t.Helper()
	const load, ifEqual = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	const number, firstArgument = 0, 16 // offsets in struct seccomp_data, if little-endian
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: ifEqual, K: unix.SYS_SOCKET, Jf: 3},
		{Code: load, K: firstArgument},
		{Code: ifEqual, K: unix.AF_INET6, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // never unlocked, so the thread and its filter end with the test
	must(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Fatalf("install the seccomp filter: %v", errno)
	}
}

func TestDemoNeedsNoIPv6(t *testing.T) {
	needNamespaces(t, false)
	cmd := demo(t, "examples/demo")
	refuseIPv6Sockets(t)
	stdout, stderr, code := run(t, cmd)
	wantDemo(t, stdout+stderr, "this kernel has no IPv6", "(10.10.0.3) arrived", "Taken down: no interface")
	if _, pods, _ := strings.Cut(stdout, "sandbox run"); code != 0 || strings.Contains(pods, "::") {
		t.Errorf("got exit code %d, want 0 and no IPv6 address in:\n%s", code, pods)
	}
}
