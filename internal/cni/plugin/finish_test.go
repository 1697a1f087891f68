// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plugin"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/slots"
)

// runWithShortCleanup makes the test binary a weft-cni whose DEL has 3 seconds.
func runWithShortCleanup() int {
	return plugin.Main(plugin.Process{
		Args:    os.Args[1:],
		Getenv:  os.Getenv,
		Environ: os.Environ(),
		Stdin:   os.Stdin,
		Stdout:  os.Stdout,
		Stderr:  os.Stderr,
	}.WithCleanupTimeout(3 * time.Second))
}

// newSlowDel returns a fixture with that weft-cni. The DEL of its network neta waits for unblock.
func newSlowDel(t *testing.T, asked string) *fixture {
	t.Helper()
	f := newFixture(t)
	f.bin = filepath.Join(f.dir, "weft-cni")
	if err := os.Symlink("/proc/self/exe", f.bin); err != nil {
		t.Fatal(err)
	}
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "block", f.blockDel()))
	f.pod(networks, asked)
	return f
}

// blockDel is block for DEL. At the end of the test, it lets the cleanup in the background finish.
func (f *fixture) blockDel() map[string]any {
	f.t.Cleanup(func() {
		os.Remove(f.blocker())
		f.awaitFinish()
	})
	return f.block("DEL")
}

// finishers counts the fixture's processes that clean up in the background.
func (f *fixture) finishers() (n int) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range all {
		dir, _ := os.Readlink(process + "/cwd")
		args, _ := os.ReadFile(process + "/cmdline")
		if dir == f.dir && strings.HasPrefix(string(args), "weft-cni\x00finish\x00") {
			n++
		}
	}
	return n
}

func (f *fixture) awaitFinish() {
	f.t.Helper()
	eventually.True(f.t, "the cleanup in the background to end", func() bool { return f.finishers() == 0 })
}

// waitingDels returns the calls of neta's plugin that are running.
func (f *fixture) waitingDels() []event {
	return slices.DeleteFunc(f.started(), func(e event) bool { return e.Type != "pb" || e.Command != "DEL" || !alive(e.PID) })
}

// awaitDels waits until exactly so many of those calls run, all with this CNI_NETNS.
func (f *fixture) awaitDels(count int, netns string) {
	f.t.Helper()
	eventually.True(f.t, fmt.Sprintf("%d DELs with the namespace %q", count, netns), func() bool {
		dels := f.waitingDels()
		return len(dels) == count && !slices.ContainsFunc(dels, func(e event) bool { return e.Netns != netns })
	})
}

func (f *fixture) removeNetnsFile() {
	f.t.Helper()
	if err := os.Remove(f.netns); err != nil {
		f.t.Fatal(err)
	}
}

// wantFinished lets the plugins answer, and checks that nothing is left without a further call.
func (f *fixture) wantFinished() {
	f.t.Helper()
	f.unblock()
	f.awaitFinish()
	f.wantClean()
}

// stopPods attaches pods, and sends each its only DEL. They share the namespace's file.
func (f *fixture) stopPods(count int) {
	id := func(i int) string { return fmt.Sprint("CNI_CONTAINERID=stopped", i) }
	for i := range count {
		f.ok("ADD", id(i))
	}
	var dels sync.WaitGroup
	for i := range count {
		dels.Go(func() { f.run("DEL", id(i)) })
	}
	dels.Wait()
}

func TestOnlyDelIsFinishedInTheBackground(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta,neta,neta")
	f.ok("ADD")
	f.wantError("DEL", cnierr.Delegate, "[CleanupStuck]: network default/neta")
	f.wantFinished()
}

func TestRollbackIsFinishedInTheBackground(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta,other/netb")
	f.nad("other", "netb", f.delegate("pc", "cniVersion", "1.0.0", "fail", failOn(999, "ADD")))
	f.wantError("ADD", pluginInternal, "broken")
	f.wantFinished()
}

func TestDelWithoutASlotIsFinishedOnceThePodIsGone(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.conf["delegateLimit"] = 1
	f.ok("ADD")
	f.calls()
	pool, err := slots.Open(f.state, 1)
	if err != nil {
		t.Fatal(err)
	}
	slot, err := pool.Take(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer slots.Release(slot)
	f.wantError("DEL", cnierr.TryLater, "delegateLimit")
	f.awaitFinish()
	f.wantCalls() // a runtime that keeps the namespace repeats its DEL
	f.removeNetnsFile()
	f.wantError("DEL", cnierr.TryLater, "delegateLimit")
	f.wantFinished()
}

func TestLaterDelWaitsUntilTheCleanupStalls(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.ok("ADD")
	f.wantError("DEL", cnierr.Delegate, "default/neta")
	f.awaitDels(1, f.netns)
	slow := f.waitingDels()[0]
	eventually.True(t, "DEL to report success", func() bool { return f.run("DEL").status == 0 })
	if waited := time.Since(f.begun()); waited < 9*time.Second || !alive(slow.PID) {
		t.Errorf("DEL succeeded after %v, and the plugin runs: %t; want three DELs' time and no interruption", waited, alive(slow.PID))
	}
	f.conf["retryDeleteOnError"] = true
	f.wantError("DEL", cnierr.TryLater, "[CleanupStuck]: waiting for the plugins of default/neta")
	f.wantFinished()
}

// A plugin that has the namespace resets its device, which the next pod may have by then.
func TestLateDelLosesTheRemovedNamespace(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.ok("ADD")
	f.wantError("DEL", cnierr.Delegate, "default/neta")
	f.awaitDels(1, f.netns)
	f.removeNetnsFile()
	f.awaitDels(1, "")
	if !f.decoded().NetnsGone {
		t.Error("the record does not say that the namespace is gone, so the pod's leases wait for the plugin")
	}
	f.wantFinished()
}

func TestCleanupInTheBackgroundTakesNoSlot(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.conf["delegateLimit"] = 1
	f.stopPods(1)
	f.awaitDels(1, f.netns)
	f.pod()
	f.ok("ADD")
	f.run("DEL")
	f.wantFinished()
}

func TestFewPluginsRunForPodsThatAreGone(t *testing.T) {
	t.Parallel()
	const pods, limit = 5, 8
	f := newSlowDel(t, "neta")
	f.conf["delegateLimit"] = limit
	f.stopPods(pods)
	f.awaitDels(pods, f.netns)
	f.removeNetnsFile()
	f.awaitDels(limit/4, "")
	eventually.True(t, "the others to wait for a slot", func() bool {
		gate, err := os.Open(filepath.Join(f.state, "lanes", "gate-spare"))
		if err != nil {
			return false
		}
		defer gate.Close()
		defer syscall.Flock(int(gate.Fd()), syscall.LOCK_UN)
		return syscall.Flock(int(gate.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
	})
	f.awaitDels(limit/4, "")
	f.wantFinished()
}

func TestSlowPrimaryNetworkDoesNotWaitForHungOnes(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta,neta")
	f.conf["delegates"] = []any{f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet", "sleep", map[string]any{"DEL": "3s"})}
	f.ok("ADD")
	f.wantError("DEL", cnierr.Delegate, "defnet")
	f.awaitDels(1, f.netns)
	if left, want := f.files(f.hold), []string{"cid1-net1-pb", "cid1-net2-pb"}; !slices.Equal(left, want) {
		t.Errorf("left %v, want %v", left, want)
	}
}

// A removal counts its own attempts, and would find the record locked. The runtime's next call continues.
func TestAgentsRequestsLeaveNoProcess(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.ok("ADD")
	f.removeNetnsFile()
	del := f.command("DEL")
	del.Args = append(del.Args, apply.ByAgent)
	for _, cmd := range []*exec.Cmd{f.applyCommand(apply.Undo), del} {
		cmd.Dir = f.dir
		if a := f.finish(cmd); !strings.Contains(a.stdout, "default/neta") || f.finishers() > 0 {
			t.Fatalf("%q printed %s and left %d processes; want an error and none", cmd.Args, a.stdout, f.finishers())
		}
	}
	f.ok("DEL", "CNI_CONTAINERID=other")
	f.wantFinished()
}

func TestPluginsInTheBackgroundGetTheRuntimesEnvironment(t *testing.T) {
	t.Parallel()
	const path = "PATH=/where/iptables/is"
	f := newSlowDel(t, "neta")
	f.ok("ADD")

	f.wantError("DEL", cnierr.Delegate, "default/neta", path)
	f.awaitDels(1, f.netns)

	environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", f.waitingDels()[0].PID))
	if !strings.Contains(string(environ), path) {
		t.Errorf("the plugin's environment is %q, %v, want %s in it", environ, err, path)
	}
	f.wantFinished()
}

func TestDelFailsWhileAnAddHoldsTheRecord(t *testing.T) {
	t.Parallel()
	f := newSlowDel(t, "neta")
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "block", f.block("ADD")))
	var add sync.WaitGroup
	add.Go(func() { f.run("ADD") })
	eventually.True(t, "the ADD of neta", func() bool { return len(f.started()) == 2 })

	if got := f.run("DEL"); got.status == 0 {
		t.Error("DEL succeeds during the ADD, want an error")
	}

	f.unblock()
	add.Wait()
}
