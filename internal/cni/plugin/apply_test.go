// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// begun returns the time of the record's intent.
func (f *fixture) begun() time.Time {
	f.t.Helper()
	return f.journaled().Intents[0].Time
}

// journaled reads the record.
func (f *fixture) journaled() journal.State {
	f.t.Helper()
	store, err := journal.Open(filepath.Join(f.state, "attachments"), record.Kind)
	if err != nil {
		f.t.Fatal(err)
	}
	defer store.Close()
	st, err := store.Read("cid1-eth0")
	if err != nil {
		f.t.Fatal(err)
	}
	return st
}

func (f *fixture) results() string { return filepath.Join(f.dir, "results") }

// applyCommand prepares "weft-cni apply" for the record.
func (f *fixture) applyCommand(task apply.Task) *exec.Cmd {
	f.t.Helper()
	return f.applyCommandFor(apply.Request{
		Version:    apply.Version,
		Task:       task,
		Conf:       []byte(f.json(f.conf)),
		Key:        "cid1-eth0",
		Begun:      f.begun(),
		ResultsDir: f.results(),
	})
}

func (f *fixture) applyCommandFor(req apply.Request) *exec.Cmd {
	cmd := exec.CommandContext(f.t.Context(), f.bin, "apply")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(f.json(req))
	return cmd
}

// wantOutcome runs an apply command and checks its outcome.
func (f *fixture) wantOutcome(cmd *exec.Cmd, want apply.Outcome) apply.Response {
	f.t.Helper()
	a := f.finish(cmd)
	var res apply.Response
	if err := json.Unmarshal([]byte(a.stdout), &res); a.status != 0 || err != nil {
		f.t.Fatalf("apply: exit %d: %v\n%s\n%s", a.status, err, a.stdout, a.stderr)
	}
	if res.Outcome != want {
		f.t.Fatalf("apply returned %q (%s), want %q", res.Outcome, res.Reason, want)
	}
	return res
}

// Orphan cleanup undoes the attachments in reverse and removes cached results and device-info files.
func TestAnOrphanIsUndone(t *testing.T) {
	f := newFixture(t)
	info := filepath.Join(f.dir, "devinfo")
	f.conf["deviceInfoDir"] = info
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "capabilities", map[string]any{"CNIDeviceInfoFile": true}))
	f.pod(networks, "neta")
	f.ok("ADD")
	f.calls()
	left := filepath.Join(info, "cni", "default-neta-cid1_net1")
	f.write(left, `{"type":"vdpa","version":"1.1.0"}`)
	cached, other := filepath.Join(f.results(), "m-cid1-eth0"), filepath.Join(f.results(), "m-cid10-eth0")
	f.write(cached, "{}")
	f.write(other, "{}")

	f.wantOutcome(f.applyCommand(apply.Undo), apply.Kept)
	f.wantCalls()
	if err := os.Remove(f.netns); err != nil {
		t.Fatal(err)
	}
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Done)
	f.wantCalls("pb DEL net1", "pa DEL eth0")
	f.wantClean()
	for path, present := range map[string]bool{left: false, cached: false, other: true} {
		if _, err := os.Stat(path); (err == nil) != present {
			t.Errorf("%s: there should be one: %v, %v", path, present, err)
		}
	}
}

// A failed cleanup keeps the record, and the next request continues it.
func TestAnOrphanThatFailsIsTriedAgain(t *testing.T) {
	f := newFixture(t)
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "fail", map[string]any{"DEL": map[string]any{"code": 77, "msg": "busy"}}))
	f.pod(networks, "neta")
	f.ok("ADD")
	order := f.applyCommand(apply.Undo)
	again := f.applyCommand(apply.Undo)
	if err := os.Remove(f.netns); err != nil {
		t.Fatal(err)
	}
	f.calls()
	if a := f.finish(order); a.status != 1 || !strings.Contains(a.stdout, `"code": 77`) {
		t.Fatalf("apply: exit %d\n%s", a.status, a.stdout)
	}
	f.wantCalls("pb DEL net1", "pa DEL eth0")
	if a := f.finish(again); a.status != 1 {
		t.Fatalf("apply: exit %d\n%s", a.status, a.stdout)
	}
	f.wantCalls("pb DEL net1")
}

// A running pod is kept even if the agent requests its cleanup.
func TestALivingPodIsNoOrphan(t *testing.T) {
	kerneltest.Need(t)
	f := newFixture(t)
	f.netns = kerneltest.RemovableNetns(t)
	f.pod(networks, "neta")
	f.ok("ADD")
	f.calls()

	t.Run("its namespace is there", func(t *testing.T) {
		f.wantOutcome(f.applyCommand(apply.Undo), apply.Kept)
	})
	// In a container without mount propagation, the namespace file is missing or empty.
	for name, script := range map[string]string{
		"without mount propagation":    `umount "$1" && exec "$2" apply`,
		"its directory is another one": `mount -t tmpfs none "$(dirname "$1")" && exec "$2" apply`,
		"the namespace is seen here":   `exec "$2" apply`,
	} {
		t.Run(name, func(t *testing.T) {
			cmd := f.applyCommand(apply.Undo)
			cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", script, "sh", f.netns, f.bin}
			cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
			f.wantOutcome(cmd, apply.Unsure)
		})
	}
	t.Run("from another network namespace", func(t *testing.T) {
		cmd := f.applyCommand(apply.Undo)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET}
		f.wantOutcome(cmd, apply.Unsure)
	})
	t.Run("another sandbox has reused the key", func(t *testing.T) {
		f.wantOutcome(f.applyCommandFor(apply.Request{
			Version: apply.Version,
			Task:    apply.Undo,
			Conf:    []byte(f.json(f.conf)),
			Key:     "cid1-eth0",
			Begun:   f.begun().Add(-time.Second),
		}), apply.Gone)
	})
	f.wantCalls()
	f.ok("CHECK")
	f.calls()

	if err := kernel.RemoveNetns(f.netns); err != nil {
		t.Fatal(err)
	}
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Done)
	f.wantCalls("pb DEL net1", "pa DEL eth0")
	f.wantClean()
}

// After a reboot, cleanup runs only in namespaces where the runtime has since run weft-cni.
func TestAnOrphanOfAnotherBoot(t *testing.T) {
	f := newFixture(t)
	f.pod(networks, "neta")
	f.ok("ADD")
	rewriteBoot(t, f, "another-boot")
	f.calls()
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Unsure)
	f.wantCalls()
	f.write(filepath.Join(f.state, "boot"), journal.BootID()+"\n") // else this ADD sweeps it
	f.ok("ADD", "CNI_CONTAINERID=cid2")
	f.calls()
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Done)
	f.wantCalls("pb DEL net1", "pa DEL eth0")
}

// A locked record is Busy, and a deleted one is Gone.
func TestAnOrphanInUse(t *testing.T) {
	f := newFixture(t)
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "block", f.block("ADD")))
	f.pod(networks, "neta")
	add := f.command("ADD")
	if err := add.Start(); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the second plugin runs", func() bool { return len(f.started()) == 2 })
	later := f.applyCommand(apply.Undo)
	f.wantOutcome(f.applyCommand(apply.Undo), apply.Busy)
	f.unblock()
	if err := add.Wait(); err != nil {
		t.Fatal(err)
	}
	f.ok("DEL")
	f.wantOutcome(later, apply.Gone)
	f.wantCalls("pa ADD eth0", "pb ADD net1", "pb DEL net1", "pa DEL eth0")
}

func TestInvalidApplyRequests(t *testing.T) {
	f := newFixture(t)
	for name, tt := range map[string]struct{ stdin, want string }{
		"nothing":         {"", "decode apply request"},
		"no JSON":         {"{", "decode apply request"},
		"a later version": {`{"version":99,"task":"undo","key":"a-b","begun":"2026-01-02T03:04:05Z"}`, "version 99"},
		"no task":         {`{"version":1,"key":"a-b","begun":"2026-01-02T03:04:05Z"}`, "task"},
		"no time":         {`{"version":1,"task":"undo","key":"a-b"}`, "begun"},
		"a path for key":  {`{"version":1,"task":"undo","key":"../b","begun":"2026-01-02T03:04:05Z"}`, "key"},
		"a broken conf":   {`{"version":1,"task":"undo","key":"a-b","begun":"2026-01-02T03:04:05Z","conf":"e30="}`, "conf"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), f.bin, "apply")
			cmd.Stdin = strings.NewReader(tt.stdin)
			if a := f.finish(cmd); a.status != 1 || !strings.Contains(a.stdout, tt.want) {
				t.Errorf("exit %d, want 1 and %q\n%s", a.status, tt.want, a.stdout)
			}
		})
	}
}
