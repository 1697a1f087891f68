// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nsexec_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/nsexec"
	"github.com/weftnet/weft/internal/host/proc"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// elsewhere starts a process in new namespaces, with a private mount that holds the file "there".
func elsewhere(t *testing.T) (pid int, mountPoint string) {
	t.Helper()
	kerneltest.Need(t)
	mountPoint = t.TempDir()
	ready := filepath.Join(t.TempDir(), "ready")
	cmd := exec.Command("/bin/sh", "-c", `mount -t tmpfs none "$1" && echo yes > "$1/there" && touch "$2" && exec sleep 1000`, "sh", mountPoint, ready)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	eventually.NoError(t, "the helper to set up its namespaces", func() error {
		_, err := os.Stat(ready)
		return err
	})
	return cmd.Process.Pid, mountPoint
}

func TestRunElsewhere(t *testing.T) {
	defer goleak.VerifyNone(t)
	pid, mountPoint := elsewhere(t)
	place, err := nsexec.FindAt(namespaces(t, strconv.Itoa(pid)), pid)
	if err != nil || place.Here() {
		t.Fatalf("another process's namespaces were mistaken for ours: %v", err)
	}
	script := `cat "$1/there"; readlink /proc/self/ns/net; echo "$HOME$ONLY"; cat; echo complaint >&2`
	out, errOut, err := place.Run(t.Context(), []string{"/bin/sh", "-c", script, "sh", mountPoint}, []string{"ONLY=this", "PATH=/usr/bin:/bin"}, []byte("input"))
	if err != nil {
		t.Fatal(err)
	}
	net, err := os.Readlink(filepath.Join("/proc", strconv.Itoa(pid), "ns/net"))
	if err != nil {
		t.Fatal(err)
	}
	if want := "yes\n" + net + "\nthis\ninput"; string(out) != want || string(errOut) != "complaint\n" {
		t.Errorf("the command wrote %q and %q, want %q", out, errOut, want)
	}
	// This process stayed in its own namespaces.
	if _, err := os.Stat(filepath.Join(mountPoint, "there")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file is seen here: %v", err)
	}
}

func TestRunHere(t *testing.T) {
	place, err := nsexec.FindAt(namespaces(t, "self"), 1<<30)
	if err != nil || !place.Here() {
		t.Fatalf("here is not found: %v", err)
	}
	out, _, err := place.Run(t.Context(), []string{"/bin/echo", "a"}, nil, nil)
	if err != nil || string(out) != "a\n" {
		t.Errorf("got the output %q, %v; want the line a", out, err)
	}
}

func TestFindNothing(t *testing.T) {
	for name, pid := range map[string]int{"other namespaces": os.Getpid(), "no such process": 1 << 30} {
		if place, err := nsexec.FindAt("net:[1] mnt:[2]", pid); !errors.Is(err, nsexec.ErrNotFound) {
			t.Errorf("%s: FindAt() = %v, %v; want ErrNotFound", name, place, err)
		}
	}
}

func namespaces(t *testing.T, process string) string {
	t.Helper()
	id, err := proc.Namespaces(process)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestRunFails(t *testing.T) {
	here := nsexec.Place{}
	if _, _, err := here.Run(t.Context(), []string{filepath.Join(t.TempDir(), "none")}, nil, nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing binary: %v", err)
	}
	out, _, err := here.Run(t.Context(), []string{"/bin/sh", "-c", "echo said; exit 3"}, nil, nil)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || string(out) != "said\n" {
		t.Errorf("failing command: %q, %v", out, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, _, err := here.Run(ctx, []string{"/bin/sleep", "1000"}, nil, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("hanging command: %v", err)
	}
	out, _, err = here.Run(t.Context(), []string{"/bin/sh", "-c", "head -c 3000000 /dev/zero"}, []string{"PATH=/usr/bin:/bin"}, nil)
	if err != nil || len(out) != 1<<20 || strings.Trim(string(out), "\x00") != "" {
		t.Errorf("command with large output: %d bytes, %v", len(out), err)
	}
}
