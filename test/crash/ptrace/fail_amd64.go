// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ptrace

import (
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// skip replaces a thread's pending system call with an invalid one.
func skip(id int) error {
	return change(id, func(r *unix.PtraceRegs) { r.Orig_rax = ^uint64(0) })
}

// setResult sets the error that a skipped call returns.
func setResult(id int, errno syscall.Errno) error {
	return change(id, func(r *unix.PtraceRegs) { r.Rax = -uint64(errno) })
}

func change(id int, edit func(*unix.PtraceRegs)) error {
	var r unix.PtraceRegs
	if err := unix.PtraceGetRegs(id, &r); err != nil {
		return fmt.Errorf("read registers: %w", err)
	}
	edit(&r)
	if err := unix.PtraceSetRegs(id, &r); err != nil {
		return fmt.Errorf("write registers: %w", err)
	}
	return nil
}
