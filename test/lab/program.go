// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/weftnet/weft/test/lab/box"
)

// Program builds one of Weft's commands from the working tree and returns its path.
func Program(tb testing.TB, name string) string {
	tb.Helper()
	path, err := Cluster(tb).builder.WeftProgram(tb.Context(), name)
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// StartProcess starts a process in the control plane's network namespace and returns its log file. The
// process can reach the API server at InsideURL and serve webhooks to it. It is stopped when the test
// ends, or earlier by EndBeside.
func StartProcess(tb testing.TB, name string, args ...string) (log string) {
	tb.Helper()
	cp := Cluster(tb)
	log = cp.workspace.log(name + ".log")
	running, err := cp.box.Start(box.Process{Name: name, Args: args, Env: environment(), Log: log})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		select {
		case <-running.Done():
		default:
			if err := cp.box.End(context.Background(), name, syscall.SIGTERM); err != nil { // the test's context is already canceled
				tb.Errorf("stop %s: %v", name, err)
			}
		}
	})
	return log
}

// EndBeside signals a process started by Beside and waits for it to exit.
func EndBeside(tb testing.TB, name string, s syscall.Signal) {
	tb.Helper()
	if err := Cluster(tb).box.End(tb.Context(), name, s); err != nil {
		tb.Fatal(err)
	}
}

// InsideURL returns the API server's URL inside the lab's network.
func (cp *ControlPlane) InsideURL() string {
	return "https://" + net.JoinHostPort(managementIP, servicePort)
}

// Root returns the repository root.
func (cp *ControlPlane) Root() string { return cp.builder.Root }

// PID returns the host's ID of the process that starts the control plane's components.
func (cp *ControlPlane) PID() int { return cp.box.PID() }

// Script runs a shell script in the control plane's network namespace.
func (cp *ControlPlane) Script(ctx context.Context, text string) error {
	return cp.script(ctx, "script", text)
}
