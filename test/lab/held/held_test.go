// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package held_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab/held"
)

// unshareThread runs do on a thread in new namespaces. The thread stays there until leave is called.
func unshareThread(t *testing.T, flags int, do func() error) (leave func()) {
	t.Helper()
	ready := make(chan error)
	end := make(chan struct{})
	done := make(chan struct{})

	var enter func()
	enter = func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			go enter() // the main thread defines the process's namespaces, so use another
			<-done
			runtime.UnlockOSThread()
			return
		}
		defer close(done)
		err := unix.Unshare(flags)
		if err == nil && do != nil {
			err = do()
		}
		ready <- err
		<-end // the locked thread exits with the goroutine
	}

	go enter()
	if err := <-ready; err != nil {
		t.Skipf("cannot create namespaces: %v", err)
	}
	return func() {
		close(end)
		<-done
	}
}

// Each kind of leak is reported while it exists, and no longer afterwards.
func TestForeign(t *testing.T) {
	for _, c := range []struct {
		name, want string
		leak       func(*testing.T) (undo func())
	}{
		{"a thread in another network namespace", "/ns/net", func(t *testing.T) func() {
			t.Helper()
			return unshareThread(t, unix.CLONE_NEWNET, nil)
		}},
		{"a thread in another mount namespace", "/ns/mnt", func(t *testing.T) func() {
			t.Helper()
			return unshareThread(t, unix.CLONE_FS|unix.CLONE_NEWNS, nil)
		}},
		{"a file in another mount namespace", "another mount namespace", func(t *testing.T) func() {
			t.Helper()
			var file *os.File
			leave := unshareThread(t, unix.CLONE_FS|unix.CLONE_NEWNS, func() (err error) {
				file, err = os.Open("/proc/self/exe")
				if err == nil {
					err = file.Close()
				}
				if err == nil {
					file, err = os.Open(os.Args[0])
				}
				return err
			})

			leave()
			return func() { file.Close() }
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			waitForLeak(t, "")
			undo := c.leak(t)
			waitForLeak(t, c.want)
			undo()
			waitForLeak(t, "")
		})
	}
}

// waitForLeak waits until Foreign reports want, or nothing if want is empty. An exiting thread stays
// visible for a moment.
func waitForLeak(t *testing.T, want string) {
	t.Helper()
	eventually.NoError(t, "the expected report", func() error {
		err := held.Foreign(os.Getpid())
		if want == "" {
			return err
		}
		if got := fmt.Sprint(err); !strings.Contains(got, want) {
			return fmt.Errorf("got %s, want %q", got, want)
		}
		return nil
	})
}

func TestMounts(t *testing.T) {
	uid := "held-" + strings.ReplaceAll(t.TempDir(), "/", "-")
	dir := filepath.Join(t.TempDir(), uid)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := held.Mounts(uid); err != nil {
		t.Fatalf("before anything is mounted: %v", err)
	}

	cmd := exec.Command("unshare", "--mount", "sh", "-c", `mount -t tmpfs none "$1" && echo mounted && cat`, "sh", dir)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		in.Close()
		t.Skipf("cannot mount: %q, %v", line, errors.Join(err, cmd.Wait()))
	}

	if err := held.Mounts(uid); err == nil {
		t.Error("a mount in another process is not found")
	}

	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if err := held.Mounts(uid); err != nil {
		t.Errorf("after its process has ended: %v", err)
	}
}
