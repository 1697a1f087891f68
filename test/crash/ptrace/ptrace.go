// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

// Package ptrace runs a program and kills it on entry to its nth system call, or makes chosen calls
// fail.
//
// "strace --inject" counts per thread, which is not repeatable for a Go program. This package counts
// across all threads.
//
//   - Child processes run untraced and survive the kill. Go starts them with CLONE_VFORK, which
//     PTRACE_O_TRACECLONE does not follow.
//   - The call at the kill point does not run: the kernel checks for a fatal signal right after the
//     tracer's stop (ptrace_report_syscall_entry).
//   - The program dies with the tracer (PTRACE_O_EXITKILL).
package ptrace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Command describes the program and the failure to inject.
type Command struct {
	Path  string
	Args  []string // Args[0] is the program's name
	Env   []string
	Dir   string
	Files []*os.File // descriptors 0, 1, 2, …

	// KillAt kills at the entry of the call of this number, counted from 1. 0 = never.
	KillAt int
	// Fail, if set, is called on entry to each counted call. A nonzero result skips the call and
	// becomes its error.
	Fail func(Call) syscall.Errno
	// Stall, if set, kills the program after this long without a counted call.
	Stall time.Duration
}

// Call is a system call that was entered.
type Call struct {
	Name string
	// Path is the call's file, if any. It is set only for the killed call and for Fail, which also
	// gets the file behind the descriptor of a write or sync.
	Path string
	// Flags holds openat's flags, for Fail.
	Flags uint64
}

func (c Call) String() string { return strings.TrimSpace(c.Name + " " + c.Path) }

// Outcome is the result of a run.
type Outcome struct {
	// Calls lists the counted calls in order. If Killed is set, the last one did not run.
	Calls []Call
	// Killed: the process was killed at the call KillAt.
	Killed bool
	// Status is how the process ended.
	Status syscall.WaitStatus
}

// Run runs a command to its end. When ctx ends first, the process is killed and the error
// wraps the context's.
func Run(ctx context.Context, c Command) (Outcome, error) {
	type answer struct {
		out Outcome
		err error
	}
	done := make(chan answer, 1)
	go func() {
		// Only the attaching thread may make ptrace requests. It stays locked, so it exits with the
		// goroutine and takes the program with it.
		runtime.LockOSThread() //nolint:forbidigo // see above
		out, err := run(ctx, c)
		done <- answer{out, err}
	}()
	a := <-done
	return a.out, a.err
}

// Probe returns an error if tracing is unavailable.
func Probe(ctx context.Context, path string, args []string) error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("probe ptrace: %w", err)
	}
	defer null.Close()
	out, err := Run(ctx, Command{Path: path, Args: args, Files: []*os.File{null, null, null}, KillAt: 1})
	switch {
	case err != nil:
		return fmt.Errorf("probe ptrace: %w", err)
	case !out.Killed:
		return errors.New("probe ptrace: no system call was seen")
	}
	return nil
}

type tracer struct {
	Command
	process *os.Process
	known   map[int]bool    // threads that have stopped before
	looking map[int]bool    // threads that are opening a file of /proc
	proc    map[uint64]bool // descriptors of /proc
	failing map[int]syscall.Errno
	stall   *time.Timer
	out     Outcome
}

func run(ctx context.Context, c Command) (Outcome, error) {
	p, err := os.StartProcess(c.Path, c.Args, &os.ProcAttr{
		Dir:   c.Dir,
		Env:   c.Env,
		Files: c.Files,
		Sys:   &syscall.SysProcAttr{Ptrace: true, Setpgid: true},
	})
	if err != nil {
		return Outcome{}, fmt.Errorf("start traced: %w", err)
	}
	defer p.Release()

	t := &tracer{
		Command: c,
		process: p,
		known:   map[int]bool{p.Pid: true},
		looking: map[int]bool{},
		proc:    map[uint64]bool{},
		failing: map[int]syscall.Errno{},
	}
	defer context.AfterFunc(ctx, t.kill)()
	if c.Stall > 0 {
		t.stall = time.AfterFunc(c.Stall, t.kill)
		defer t.stall.Stop()
	}

	if err := t.follow(); err != nil {
		t.kill()
		return t.out, fmt.Errorf("trace %s: %w", c.Path, err)
	}
	if err := ctx.Err(); err != nil {
		return t.out, fmt.Errorf("trace %s: %w", c.Path, err)
	}
	return t.out, nil
}

// kill uses a pidfd, so it is safe against PID reuse.
func (t *tracer) kill() { _ = t.process.Kill() }

// follow lets the threads run from stop to stop until the process has ended.
func (t *tracer) follow() error {
	var status unix.WaitStatus
	if _, err := t.wait(&status); err != nil {
		return err
	}
	if !status.Stopped() {
		t.out.Status = syscall.WaitStatus(status)
		return errors.New("the program ended before its first instruction")
	}

	const options = unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_EXITKILL
	if err := unix.PtraceSetOptions(t.process.Pid, options); err != nil {
		return fmt.Errorf("set options: %w", err)
	}
	if err := resume(t.process.Pid, 0); err != nil {
		return err
	}

	for {
		id, err := t.wait(&status)
		if err != nil {
			return err
		}
		if !status.Stopped() {
			// The main thread's exit is reported after all others.
			if id == t.process.Pid {
				t.out.Status = syscall.WaitStatus(status)
				return nil
			}
			continue
		}
		signal, err := t.stopped(id, status)
		if err != nil {
			return err
		}
		if err := resume(id, signal); err != nil {
			return err
		}
	}
}

// wait waits for any traced thread. Waiting by process group excludes the caller's other children.
func (t *tracer) wait(status *unix.WaitStatus) (int, error) {
	for {
		id, err := unix.Wait4(-t.process.Pid, status, unix.WALL, nil)
		if !errors.Is(err, unix.EINTR) {
			return id, os.NewSyscallError("wait", err)
		}
	}
}

// resume runs a thread to its next stop. If it was killed, a later wait reports that.
func resume(id, signal int) error {
	if err := unix.PtraceSyscall(id, signal); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("resume: %w", err)
	}
	return nil
}

// stopped handles a thread's stop and returns the signal to deliver.
func (t *tracer) stopped(id int, status unix.WaitStatus) (signal int, err error) {
	fresh := !t.known[id]
	t.known[id] = true
	const syscallStop = unix.SIGTRAP | 0x80 // TRACESYSGOOD
	switch stop := status.StopSignal(); {
	case stop == syscallStop:
		return 0, t.syscall(id)
	case status.TrapCause() > 0: // a thread was made; its own first stop follows
		return 0, nil
	case fresh && stop == unix.SIGSTOP: // that first stop
		return 0, nil
	default:
		return int(stop), nil
	}
}

// syscallInfo is struct ptrace_syscall_info of ptrace(2), with its entry part; at an exit
// the result is in the place of the number.
type syscallInfo struct {
	Op      uint8
	_       [3]byte
	Arch    uint32
	IP, SP  uint64
	Number  uint64
	Args    [6]uint64
	padding [2]uint64
}

func (t *tracer) syscall(id int) error {
	var info syscallInfo
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(id),
		unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0)
	switch {
	case errno == unix.ESRCH:
		return nil
	case errno != 0:
		return fmt.Errorf("read system call: %w", errno)
	case info.Op == unix.PTRACE_SYSCALL_INFO_ENTRY:
		return t.entered(id, info)
	case info.Op == unix.PTRACE_SYSCALL_INFO_EXIT && t.failing[id] != 0:
		errno := t.failing[id]
		delete(t.failing, id)
		return setResult(id, errno)
	case info.Op == unix.PTRACE_SYSCALL_INFO_EXIT && t.looking[id]:
		delete(t.looking, id)
		if result := int64(info.Number); result >= 0 {
			t.proc[uint64(result)] = true
		}
	}
	return nil
}

// entered counts a call and injects the kill or error.
func (t *tracer) entered(id int, info syscallInfo) error {
	c, ok := counted[info.Number]
	if !ok || t.out.Killed || c.only != nil && !c.only(info.Args) {
		return nil
	}
	if t.readsProc(id, info) {
		return nil
	}
	if t.stall != nil {
		t.stall.Reset(t.Stall)
	}

	call := Call{Name: c.name}
	if len(t.out.Calls)+1 == t.KillAt {
		if c.path >= 0 {
			call.Path = readString(id, uintptr(info.Args[c.path]))
		}
		t.out.Killed = true
		if err := t.process.Kill(); err != nil {
			return fmt.Errorf("kill: %w", err)
		}
	}
	t.out.Calls = append(t.out.Calls, call)

	if t.Fail == nil || t.out.Killed {
		return nil
	}
	call.Path = t.file(id, c, info)
	if info.Number == unix.SYS_OPENAT {
		call.Flags = info.Args[2]
	}
	errno := t.Fail(call)
	if errno == 0 {
		return nil
	}

	t.failing[id] = errno
	return skip(id)
}

// file returns the file that a call operates on, or "".
func (t *tracer) file(id int, c call, info syscallInfo) string {
	if c.path >= 0 {
		return readString(id, uintptr(info.Args[c.path]))
	}
	switch info.Number {
	case unix.SYS_WRITE, unix.SYS_WRITEV, unix.SYS_PWRITE64, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_FTRUNCATE, unix.SYS_FALLOCATE:
		path, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", t.process.Pid, info.Args[0]))
		if err == nil {
			return path
		}
	}
	return ""
}

// readsProc reports whether a call opens, reads or closes a file in /proc, and tracks those
// descriptors.
func (t *tracer) readsProc(id int, info syscallInfo) bool {
	switch info.Number {
	case unix.SYS_OPENAT:
		t.looking[id] = strings.HasPrefix(readString(id, uintptr(info.Args[1])), "/proc/")
		return t.looking[id]
	case unix.SYS_READ, unix.SYS_PREAD64:
		return t.proc[info.Args[0]]
	case unix.SYS_CLOSE:
		was := t.proc[info.Args[0]]
		delete(t.proc, info.Args[0]) // the descriptor may be reused
		return was
	}
	return false
}

// readString reads a C string of the stopped thread, as much of it as can be read.
func readString(id int, addr uintptr) string {
	var s []byte
	word := make([]byte, 8)
	for len(s) < unix.PathMax {
		if n, err := unix.PtracePeekData(id, addr+uintptr(len(s)), word); err != nil || n != len(word) {
			break
		}
		for _, b := range word {
			if b == 0 {
				return string(s)
			}
			s = append(s, b)
		}
	}
	return string(s)
}
