// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// waitDelay bounds the wait for output after a child exits, because a daemon that it started may
// keep the pipes open. It must be long enough to read buffered output on an overloaded node.
const waitDelay = 2 * time.Second

// Child is a started process that leads its own process group.
type Child struct {
	PID     int
	cmd     *exec.Cmd
	unwatch func() bool

	mu     sync.Mutex
	reaped bool // the PID may be reused from now on
}

// Start starts cmd in a new process group, which is killed when ctx ends. The caller must call Wait.
func Start(ctx context.Context, cmd *exec.Cmd) (*Child, error) {
	closeInheritedOnExec()
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Setpgid = true
	cmd.WaitDelay = waitDelay
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c := &Child{PID: cmd.Process.Pid, cmd: cmd}
	c.unwatch = context.AfterFunc(ctx, c.Kill)
	return c, nil
}

// Kill kills the process group. It is safe for concurrent use and does nothing after Wait.
func (c *Child) Kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.reaped {
		_ = syscall.Kill(-c.PID, syscall.SIGKILL)
	}
}

// AwaitExit waits for the child to exit without reaping it, so Kill still reaches its group.
func (c *Child) AwaitExit() {
	for errors.Is(waitNoReap(c.PID), syscall.EINTR) {
	}
}

// Wait is like exec.Cmd.Wait, except that pipes left open by a descendant are not an error.
func (c *Child) Wait() error {
	c.AwaitExit()
	c.unwatch()
	c.mu.Lock()
	c.reaped = true
	c.mu.Unlock()
	if err := c.cmd.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return nil
}
