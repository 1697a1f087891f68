// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/proc"
)

// shell starts a script and returns a pipe with its output.
func shell(ctx context.Context, t *testing.T, script string) (*proc.Child, *os.File) {
	t.Helper()
	out, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	t.Cleanup(func() { out.Close() })
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ONE=1"}
	cmd.Stdout = w
	c, err := proc.Start(ctx, cmd)
	if err != nil {
		t.Fatal(err)
	}
	return c, out
}

func TestChild(t *testing.T) {
	for script, want := range map[string]struct{ out, err string }{
		"echo $ONE $HOME":          {"1\n", "<nil>"},
		"exit 3":                   {"", "exit status 3"},
		"kill -9 $$":               {"", "signal: killed"},
		"ls /proc/self/fd | wc -l": {"4\n", "<nil>"}, // stdio and the directory
	} {
		c, out := shell(t.Context(), t, script)
		if got, err := io.ReadAll(out); err != nil || string(got) != want.out {
			t.Errorf("%s: printed %q, %v; want %q", script, got, err, want.out)
		}
		c.AwaitExit()
		if err := syscall.Kill(c.PID, 0); err != nil {
			t.Errorf("%s: AwaitExit reaped the child: %v", script, err)
		}
		if err := c.Wait(); fmt.Sprint(err) != want.err {
			t.Errorf("%s: Wait = %v, want %s", script, err, want.err)
		}
		c.Kill() // does nothing
	}
}

func TestCancelKillsTheGroup(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, out := shell(ctx, t, "(echo; sleep 60; echo survived) & wait")
	if group, err := syscall.Getpgid(c.PID); err != nil || group != c.PID {
		t.Errorf("process group %d, %v; want its own", group, err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := c.Wait(); fmt.Sprint(err) != "signal: killed" {
		t.Errorf("Wait = %v", err)
	}
	if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
		t.Errorf("the grandchild printed %q, %v", rest, err)
	}
}

// A killed child's output is kept, and Wait returns although another process holds the pipe.
func TestWaitWithOpenPipe(t *testing.T) {
	stdin, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()
	defer w.Close() // ends cat
	log := proc.NewLog(nil, 0, 10)
	cmd := exec.Command("/bin/sh", "-c", "cat <&3 & echo why; kill -9 $$")
	cmd.Stdout = log
	cmd.ExtraFiles = []*os.File{stdin}
	c, err := proc.Start(t.Context(), cmd)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); fmt.Sprint(err) != "signal: killed" || log.Tail() != "why" {
		t.Errorf("Wait = %v, output %q", err, log.Tail())
	}
}

func TestStartErrors(t *testing.T) {
	for path, want := range map[string]error{t.TempDir() + "/none": fs.ErrNotExist, t.TempDir(): fs.ErrPermission} {
		if _, err := proc.Start(t.Context(), exec.Command(path)); !errors.Is(err, want) {
			t.Errorf("start %s: %v", path, err)
		}
	}
}
