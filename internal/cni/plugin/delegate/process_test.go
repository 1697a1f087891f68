// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/binaries"
)

// callerEnv makes the test binary act as weft-cni: it locks a file and runs ADD, passing on the lock.
const callerEnv = "WEFT_TEST_CALLER"

type callerArgs struct {
	Lock string
	Call delegate.Call
}

func TestMain(m *testing.M) {
	if text := os.Getenv(callerEnv); text != "" {
		if err := runCaller(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func runCaller(text string) error {
	var h callerArgs
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return err
	}
	lock, err := os.Open(h.Lock)
	if err != nil {
		return err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return err
	}
	h.Call.Inherit = []*os.File{lock}
	h.Call.Started = func(i int, g delegate.Group) { fmt.Fprintln(os.Stdout, i, g.ID, g.Start) }
	_, err = delegate.New(os.Stderr, nil).Add(context.Background(), h.Call)
	return err
}

// startCaller starts that process and returns its first plugin's group.
func startCaller(t *testing.T, f *fixture, lock string) (*exec.Cmd, delegate.Group) {
	t.Helper()
	f.call.Started = nil
	text, err := json.Marshal(struct {
		Lock string
		Call any
	}{lock, map[string]any{
		"Network": f.call.Network, "ContainerID": f.call.ContainerID, "Netns": f.call.Netns, "IfName": f.call.IfName, "Path": f.call.Path,
	}})
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), callerEnv+"="+string(text))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })

	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("read started group: %v", err)
	}
	var plugin int
	var g delegate.Group
	if _, err := fmt.Sscan(line, &plugin, &g.ID, &g.Start); err != nil || plugin != 0 {
		t.Fatalf("started %q: %v", line, err)
	}
	return cmd, g
}

// alive reports whether a process exists and is not a zombie.
func alive(pid int) bool {
	b, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	return !strings.HasPrefix(rest, "Z")
}

func lockFile(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// free reports whether a file is unlocked.
func free(t *testing.T, f *os.File) bool {
	t.Helper()
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return false
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_UN); err != nil {
		t.Fatal(err)
	}
	return true
}

// At the deadline the plugin is killed, and so is the child that it had started.
func TestDeadlineKillsTheGroup(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa","child":{"ADD":"1m"},"sleep":{"ADD":"1m"}`)
	var group delegate.Group
	f.call.Started = func(_ int, g delegate.Group) { group = g }
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := runner(nil).Add(ctx, f.call)
	e := chainError(t, err)
	if e.Code != uint(cnierr.Delegate) || !errors.Is(err, context.DeadlineExceeded) || e.Msg != "killed with its process group: context deadline exceeded" {
		t.Errorf("error %d %q", e.Code, e.Msg)
	}
	eventually.True(t, "no process of the group is left", func() bool { return syscall.Kill(-group.ID, 0) != nil || !anyAlive(t, group.ID) })
}

// anyAlive reports whether a process group has a running process.
func anyAlive(t *testing.T, group int) bool {
	t.Helper()
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range stats {
		b, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		_, rest, _ := strings.Cut(string(b), ") ")
		f := strings.Fields(rest)
		if len(f) > 2 && f[0] != "Z" && f[2] == strconv.Itoa(group) {
			return true
		}
	}
	return false
}

func TestCancelledRunsNothing(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa"`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := runner(nil).Add(ctx, f.call); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want context.Canceled", err)
	}
	f.wantOrder()
}

// If Admit fails, the started plugin never receives its configuration.
func TestNotAdmitted(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa"`, `"type":"pb"`)
	full := errors.New("no room")
	var order []string
	f.call.Started = func(plugin int, _ delegate.Group) { order = append(order, fmt.Sprint("started ", plugin)) }
	f.call.Admit = func(plugin int) error {
		order = append(order, fmt.Sprint("admit ", plugin))
		if plugin == 1 {
			return full
		}
		return nil
	}
	if _, err := runner(nil).Add(t.Context(), f.call); !errors.Is(err, full) {
		t.Errorf("error %v", err)
	}
	f.wantOrder("pa ADD")
	if want := []string{"started 0", "admit 0", "started 1", "admit 1"}; !slices.Equal(order, want) {
		t.Errorf("order %q", order)
	}
}

// A daemon that keeps a plugin's pipes open does not block the result and is not killed.
func TestChildHoldsThePipes(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa","child":{"ADD":"1m"}`)
	out, err := runner(nil).Add(t.Context(), f.call)
	if err != nil {
		t.Fatal(err)
	}
	if raw, err := out.Bytes(); err != nil || strings.TrimSpace(string(raw)) != `{"cniVersion":"1.0.0"}` {
		t.Errorf("result %q, %v", raw, err)
	}
	child := f.records(true)[0].Child
	if !alive(child) {
		t.Errorf("child %d was killed", child)
	}
	if p, err := os.FindProcess(child); err == nil {
		_ = p.Kill()
	}
}

// A binary that is still being written is retried.
func TestBusyBinary(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa"`)
	binary := filepath.Join(f.dir, "pa")
	data, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(binary); err != nil { // it may be linked to others
		t.Fatal(err)
	}
	w, err := os.OpenFile(binary, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(50*time.Millisecond, func() { _ = w.Close() })
	defer timer.Stop()
	if _, err := runner(nil).Add(t.Context(), f.call); err != nil {
		t.Error(err)
	}
}

// A delegate keeps the lock after weft-cni is killed, until KillGroups kills it and its children.
func TestLockOutlivesTheCaller(t *testing.T) {
	f := newFixture(t, "1.0.0", `"type":"pa","detail":true,"sleep":{"ADD":"1m"},"child":{"ADD":"1m"}`)
	lock := lockFile(t)
	cmd, g := startCaller(t, f, lock.Name())
	eventually.True(t, "the delegate has started", func() bool { return len(f.records(false)) == 1 })
	call := f.records(false)[0]

	if call.PID != g.ID {
		t.Errorf("group %d, want the delegate's own, %d", g.ID, call.PID)
	}
	if !slices.Equal(call.FDs, []int{3}) {
		t.Errorf("delegate inherited descriptors %v, want the lock as 3", call.FDs)
	}
	if held, err := delegate.LockOwners(lock); err != nil || !slices.Contains(held, cmd.Process.Pid) || !slices.Contains(held, call.PID) {
		t.Errorf("holders %v, %v; want the caller %d and the delegate %d", held, err, cmd.Process.Pid, call.PID)
	}

	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if free(t, lock) {
		t.Error("the lock is free with the delegate still running")
	}
	if held, err := delegate.LockOwners(lock); err != nil || slices.Contains(held, cmd.Process.Pid) || !slices.Contains(held, call.PID) {
		t.Errorf("holders %v, %v; want the delegate %d, not the caller", held, err, call.PID)
	}

	if err := delegate.KillGroups(t.Context(), lock, g); err != nil {
		t.Fatal(err)
	}
	if alive(call.PID) || anyAlive(t, g.ID) {
		t.Error("processes of the group still run")
	}
	if !free(t, lock) {
		t.Error("the lock is still held")
	}
}

// The children of an exited delegate are found by the lock, inside or outside its process group.
func TestKillGroupWithoutLeader(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprintf("session %v", session), func(t *testing.T) {
			f := newFixture(t, "1.0.0", fmt.Sprintf(`"type":"pa","child":{"ADD":"1m"},"session":%v`, session), `"type":"pb","sleep":{"ADD":"1m"}`)
			lock := lockFile(t)
			cmd, g := startCaller(t, f, lock.Name())
			eventually.True(t, "the second delegate has started", func() bool { return len(f.records(false)) == 2 })
			child := f.records(true)[0].Child
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait()
			if alive(g.ID) || !alive(child) {
				t.Fatalf("leader alive: %v, child alive: %v; want the child alone", alive(g.ID), alive(child))
			}
			// The first plugin's group is given: the second's leader is found by the lock.
			if err := delegate.KillGroups(t.Context(), lock, g); err != nil {
				t.Fatal(err)
			}
			if second := f.records(false)[1].PID; alive(child) || alive(second) {
				t.Errorf("child alive: %v, second delegate alive: %v; want neither", alive(child), alive(second))
			}
			if !free(t, lock) {
				t.Error("the lock is still held")
			}
		})
	}
}

// KillGroups spares processes that it cannot tie to the group or the lock.
func TestKillGroupSparesOthers(t *testing.T) {
	lock := lockFile(t)
	dir := binaries.Delegate(t, "pa")
	sleeper := func(files ...*os.File) *exec.Cmd {
		cmd := exec.Command(filepath.Join(dir, "pa"))
		cmd.Env = []string{"DELEGATE_CHILD=1m"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.ExtraFiles = files
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd
	}

	t.Run("PID reused by another process", func(t *testing.T) {
		other := sleeper()
		if err := delegate.KillGroups(t.Context(), lock, delegate.Group{ID: other.Process.Pid, Start: 1}); err != nil {
			t.Fatal(err)
		}
		if !alive(other.Process.Pid) {
			t.Error("a process with another start time was killed")
		}
	})

	t.Run("one that waits for the lock", func(t *testing.T) {
		opened, err := os.Open(lock.Name())
		if err != nil {
			t.Fatal(err)
		}
		defer opened.Close()
		if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
			t.Fatal(err)
		}
		defer syscall.Flock(int(lock.Fd()), syscall.LOCK_UN)
		waiter, holder := sleeper(opened), sleeper(lock)
		if held, err := delegate.LockOwners(lock); err != nil || !slices.Equal(held, []int{holder.Process.Pid}) {
			t.Errorf("holders %v, %v; want %d alone", held, err, holder.Process.Pid)
		}
		if err := delegate.KillGroups(t.Context(), opened, delegate.Group{}); err != nil {
			t.Fatal(err)
		}
		if !alive(waiter.Process.Pid) || alive(holder.Process.Pid) {
			t.Errorf("waiter alive %v, holder alive %v", alive(waiter.Process.Pid), alive(holder.Process.Pid))
		}
	})

	t.Run("a group without leader and lock", func(t *testing.T) {
		f := newFixture(t, "1.0.0", `"type":"pa","child":{"ADD":"1m"}`)
		var g delegate.Group
		f.call.Started = func(_ int, started delegate.Group) { g = started }
		if _, err := runner(nil).Add(t.Context(), f.call); err != nil {
			t.Fatal(err)
		}
		child := f.records(true)[0].Child
		if err := delegate.KillGroups(t.Context(), lock, g); err != nil {
			t.Fatal(err)
		}
		if !alive(child) {
			t.Error("a process that nothing ties to the group was killed")
		}
		if p, err := os.FindProcess(child); err == nil {
			_ = p.Kill()
		}
	})

	t.Run("this process", func(t *testing.T) {
		if err := delegate.KillGroups(t.Context(), nil, delegate.Group{ID: syscall.Getpgrp(), Start: 1}); err != nil {
			t.Fatal(err)
		}
	})
}
