// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/proc"
)

const (
	// exitTimeout is how long a planner may take to exit after its input is closed.
	exitTimeout = time.Second
	// maxStderr bytes of a planner's stderr are forwarded, and the last tailSize are quoted in errors.
	maxStderr = 64 << 10
	tailSize  = 1 << 10
)

// Spawn starts a planner that speaks the protocol on stdin and stdout until the Client is closed.
// Its process group is killed when ctx ends. It does not inherit the environment. Another goroutine
// forwards its stderr, unless stderr is nil. Errors have code 11.
func Spawn(ctx context.Context, path string, stderr io.Writer) (*Client, error) {
	c := &Client{name: "planner " + path, proc: &process{log: proc.NewLog(stderr, maxStderr, tailSize)}}
	if ctx.Err() != nil {
		return nil, c.errorf(cnierr.TryLater, ctx.Err(), "start: %v", ctx.Err())
	}
	conn, remote, err := socketPair()
	if err != nil {
		return nil, c.errorf(cnierr.TryLater, err, "create socket pair: %v", err)
	}
	defer remote.Close()
	cmd := &exec.Cmd{Path: path, Env: []string{"GOMAXPROCS=1"}, Stdin: remote, Stdout: remote, Stderr: c.proc.log}
	if c.proc.child, err = proc.Start(ctx, cmd); err != nil {
		_ = conn.Close()
		return nil, c.errorf(cnierr.TryLater, err, "start: %v", err)
	}
	c.conn = conn
	return c, nil
}

// socketPair returns a connection and its other end, for a child process.
func socketPair() (*net.UnixConn, *os.File, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	syscall.CloseOnExec(fds[1]) // macOS has no SOCK_CLOEXEC
	local, remote := os.NewFile(uintptr(fds[0]), "client"), os.NewFile(uintptr(fds[1]), "planner")
	defer local.Close()
	conn, err := net.FileConn(local)
	if err != nil {
		return nil, nil, errors.Join(err, remote.Close())
	}
	return conn.(*net.UnixConn), remote, nil
}

// process is a spawned planner.
type process struct {
	child *proc.Child
	log   *proc.Log
	exit  string // set by wait
}

// wait gives a disconnected planner exitTimeout to exit, kills its process group and returns its
// exit status as text. It may be called repeatedly.
func (p *process) wait() string {
	if p.exit != "" {
		return p.exit
	}
	timer := time.AfterFunc(exitTimeout, p.child.Kill)
	defer timer.Stop()
	p.child.AwaitExit()
	p.child.Kill()
	p.exit = "exit status 0"
	if err := p.child.Wait(); err != nil {
		p.exit = err.Error()
	}
	return p.exit
}

// tail returns the end of the planner's stderr as a suffix for an error message.
func (p *process) tail() string {
	if p == nil {
		return ""
	}
	if text := cnierr.Bound(p.log.Tail(), tailSize); text != "" {
		return ": " + text
	}
	return ""
}
