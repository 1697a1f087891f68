// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package nsexec runs a binary in the host's mount and network namespaces. A container with hostPID
// reaches them through PID 1.
//
// The binary runs in both requested namespaces or not at all. The thread that enters them is
// discarded, so no other code runs there.
package nsexec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/proc"
)

// Place is a pair of namespaces. The zero value is the current process's.
type Place struct {
	pid int
	// Lock, if set, is a locked file that programs inherit, so that it stays locked while they run.
	Lock *os.File
}

// ErrNotFound means that neither this process nor PID 1 is in the requested namespaces.
var ErrNotFound = errors.New("cannot reach the host's namespaces; the agent needs hostPID, SYS_PTRACE and an unconfined AppArmor profile")

// Find locates the namespaces identified by a result of proc.Namespaces.
func Find(namespaces string) (Place, error) { return find(namespaces, 1) }

func find(namespaces string, pid int) (Place, error) {
	ours, err := proc.Namespaces("self")
	if err != nil {
		return Place{}, err
	}
	if ours == namespaces {
		return Place{}, nil
	}
	theirs, err := proc.Namespaces(strconv.Itoa(pid))
	if err != nil {
		return Place{}, fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	if theirs != namespaces {
		return Place{}, ErrNotFound
	}
	return Place{pid: pid}, nil
}

// Here reports whether p is the current process's namespaces.
func (p Place) Here() bool { return p.pid == 0 }

type kind struct {
	name string
	flag int
}

// kinds lists the namespaces to enter. The mount namespace is last because it changes /proc.
func kinds() []kind { return []kind{{"net", unix.CLONE_NEWNET}, {"mnt", unix.CLONE_NEWNS}} }

func path(pid int, kind string) string { return "/proc/" + strconv.Itoa(pid) + "/ns/" + kind }

// waitDelay bounds the wait for a killed process and for children that keep its output open.
const waitDelay = 5 * time.Second

// maxOutput is how much of either output is kept.
const maxOutput = 1 << 20

// Run runs argv with exactly env and returns its output. It kills the process if ctx ends. A non-zero
// exit wraps an *exec.ExitError.
func (p Place) Run(ctx context.Context, argv, env []string, stdin []byte) (stdout, stderr []byte, err error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = env
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.WaitDelay = waitDelay
	if p.Lock != nil {
		cmd.ExtraFiles = []*os.File{p.Lock}
	}
	var out, errOut bounded
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := p.start(cmd); err != nil {
		return nil, nil, fmt.Errorf("run %s: %w", argv[0], err)
	}
	if err := cmd.Wait(); err != nil {
		return out.b.Bytes(), errOut.b.Bytes(), fmt.Errorf("run %s: %w", argv[0], errors.Join(ctx.Err(), err))
	}
	return out.b.Bytes(), errOut.b.Bytes(), nil
}

// start starts cmd from a thread inside the namespaces.
func (p Place) start(cmd *exec.Cmd) error {
	if p.Here() {
		return cmd.Start()
	}
	return onThread(func() error {
		if err := p.enter(); err != nil {
			return fmt.Errorf("enter the namespaces of process %d: %w", p.pid, err)
		}
		return cmd.Start()
	})
}

// onThread runs f on a thread that exits afterwards. It avoids the main thread, which cannot exit and
// whose namespaces /proc reports for the whole process.
func onThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			done <- onThread(f)
			runtime.UnlockOSThread()
			return
		}
		done <- f()
	}()
	return <-done
}

func (p Place) enter() error {
	var files []*os.File
	defer func() {
		for _, f := range files {
			_ = f.Close()
		}
	}()
	for _, k := range kinds() {
		f, err := os.Open(path(p.pid, k.name))
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	// A thread that shares its root and working directory may not change the mount namespace.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	for i, k := range kinds() {
		if err := unix.Setns(int(files[i].Fd()), k.flag); err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
	}
	return nil
}

// bounded keeps the first maxOutput bytes.
type bounded struct{ b bytes.Buffer }

func (b *bounded) Write(p []byte) (int, error) {
	if room := maxOutput - b.b.Len(); room > 0 {
		b.b.Write(p[:min(len(p), room)])
	}
	return len(p), nil
}

// searchPath lets CNI plugins find host binaries such as iptables.
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// RunPlugin is Run for a CNI plugin. It returns the plugin's output, or else its CNI error or stderr.
func (p Place) RunPlugin(ctx context.Context, argv []string, stdin []byte, env ...string) ([]byte, error) {
	stdout, stderr, err := p.Run(ctx, argv, append(env, "PATH="+searchPath), stdin)
	if err == nil {
		return stdout, nil
	}
	var cni struct {
		Code uint
		Msg  string
	}
	if json.Unmarshal(stdout, &cni) == nil && cni.Msg != "" {
		return nil, fmt.Errorf("%s (code %d)", cni.Msg, cni.Code)
	}
	return nil, fmt.Errorf("%w: %.500s", err, stderr)
}
