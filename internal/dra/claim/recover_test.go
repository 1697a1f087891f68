// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

// crash is the panic value that simulates process death.
type crash struct{}

// crashing runs f with a crash at step n, counted from 0, and reports whether it was reached.
func (r *rig) crashing(n int, f func()) (ended bool) {
	step := func(string) {
		if n == 0 {
			panic(crash{})
		}
		n--
	}
	r.hw.step, r.api.step = step, step
	defer func() {
		r.hw.step, r.api.step = func(string) {}, func(string) {}
		if what := recover(); what != nil {
			if _, ours := what.(crash); !ours {
				panic(what)
			}
			ended = true
		}
	}()
	f()
	return false
}

// After a crash at any step, Prepare can be repeated and Unprepare leaves nothing behind.
func TestCrashAtEveryStepOfPrepare(t *testing.T) {
	claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":1001}`, "net1": `{"vlan":1002}`}, 0, 1)
	steps := 0
	for ; ; steps++ {
		for _, again := range []bool{true, false} {
			r := newRig(t)
			r.hw.vlan[vfName(1)] = 77
			r.api.add(claim)

			ended := r.crashing(steps, func() { _, _ = r.Claims.prepare(t.Context(), claim, driver) })
			r.start(t)
			if again {
				r.mustPrepare(t, claim)
				if diff := cmp.Diff(map[string]int32{vfName(0): 1001, vfName(1): 1002}, r.hw.vlans()); diff != "" {
					t.Errorf("step %d: %s", steps, diff)
				}
				if len(r.api.devices(claim)) != 2 || r.api.writes != 1 {
					t.Errorf("step %d: status %v after %d writes", steps, r.api.devices(claim), r.api.writes)
				}
			}

			r.api.remove(claim)
			if err := r.unprepare(t, claim); err != nil {
				t.Errorf("step %d: %v", steps, err)
			}
			if r.hw.vlan[vfName(1)] != 77 {
				t.Errorf("step %d: VLAN is %d", steps, r.hw.vlan[vfName(1)])
			}
			r.hw.vlan[vfName(1)] = 0
			r.clean(t)

			if !ended && !again {
				if steps < 8 {
					t.Errorf("only %d steps", steps)
				}
				return
			}
		}
	}
}

// Recovery or the next call completes an interrupted Unprepare.
func TestCrashAtEveryStepOfUnprepare(t *testing.T) {
	claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":1001}`, "net1": `{"vlan":1002}`}, 0, 1)
	for steps := 0; ; steps++ {
		r := newRig(t)
		r.api.add(claim)
		r.mustPrepare(t, claim)
		r.hw.pod[vfName(0)] = string(claim.UID)
		r.api.end(claim)
		ended := r.crashing(steps, func() { _, _ = r.Claims.unprepare(t.Context(), claim.UID) })
		r.start(t)
		r.clean(t) // by recovery alone
		if err := r.unprepare(t, claim); err != nil {
			t.Errorf("step %d: %v", steps, err)
		}
		if !ended {
			if steps < 6 {
				t.Errorf("only %d steps", steps)
			}
			return
		}
	}
}

func TestRestart(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	before := r.rows.Allocations()
	setups := r.hw.count("setup")
	r.start(t)
	if diff := cmp.Diff(before, r.rows.Allocations()); diff != "" {
		t.Error(diff)
	}
	if r.hw.count("setup") != setups {
		t.Error("Setup was run again")
	}
	select {
	case <-r.rows.Initialized():
	default:
		t.Errorf("the tables wait for %v", r.rows.Pending())
	}
	if err := r.unprepare(t, claim); err != nil {
		t.Fatal(err)
	}
	r.clean(t)
}

func TestRestartWritesTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := basicClaim()
		r.api.add(claim)
		r.api.set(func() { r.api.err = errors.New("unavailable") })
		r.mustPrepare(t, claim)
		r.start(t) // the API server is also down during recovery
		if len(r.rows.Allocations()) != 1 {
			t.Fatal("no row")
		}
		go r.Run(t.Context())
		wait(time.Minute)
		r.api.set(func() { r.api.err = nil })
		wait(3 * lastPause)
		synctest.Wait()
		if len(r.api.devices(claim)) != 1 {
			t.Error("no status")
		}
	})
}

// Recovery reapplies the settings that a reboot lost.
func TestReboot(t *testing.T) {
	r := newRig(t)
	r.hw.vlan[vfName(0)] = 77 // by an administrator
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	r.boot = "boot-2"
	clear(r.hw.vlan)
	r.start(t)
	if diff := cmp.Diff(map[string]int32{vfName(0): 1001}, r.hw.vlans()); diff != "" {
		t.Fatal(diff)
	}
	if rows := r.rows.OfPod("uid-p1"); len(rows) != 1 {
		t.Fatalf("rows: %v", rows)
	}
	r.start(t) // and again, in this boot
	if err := r.unprepare(t, claim); err != nil {
		t.Fatal(err)
	}
	r.clean(t) // the VLAN from before the reboot is not restored
}

// The pod is blocked until its device appears.
func TestRebootBeforeTheDeviceIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := basicClaim()
		r.api.add(claim)
		r.mustPrepare(t, claim)

		r.boot = "boot-2"
		clear(r.hw.vlan)
		for _, call := range []string{"inspect", "setup"} { // across two restarts
			r.hw.set(func() { clear(r.hw.fault); r.hw.fault[call+" "+vfName(0)] = errors.New("no VF yet") })
			r.start(t)
			if err := r.Ready("uid-p1"); err == nil || !strings.Contains(err.Error(), "no VF yet") {
				t.Errorf("%s: ready: %v", call, err)
			}
			if rows := r.rows.OfPod("uid-p1"); len(rows) != 1 {
				t.Fatalf("%s: rows: %v", call, rows)
			}
			other := newClaim("c2", "p2", nil, 0)
			r.api.add(other)
			if _, ok := errors.AsType[*BusyError](r.prepare(t, other)[other.UID].Err); !ok {
				t.Errorf("%s: the device is given to another claim", call)
			}
		}

		go r.Run(t.Context())
		wait(10 * time.Second)
		r.hw.set(func() { clear(r.hw.fault) })
		wait(2 * lastPause)
		synctest.Wait()
		if err := r.Ready("uid-p1"); err != nil || r.hw.vlans()[vfName(0)] != 1001 {
			t.Errorf("%v, VLANs %v", err, r.hw.vlans())
		}

		if err := r.unprepare(t, claim); err != nil {
			t.Error(err)
		}
		r.clean(t)
	})
}

// Endless setup and release retries must not grow the record.
func TestRecordDoesNotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
		r.api.add(claim)
		r.mustPrepare(t, claim)

		size := func() int64 {
			info, err := os.Stat(filepath.Join(r.dir, statedir.Devices, "uid-c1.jsonl"))
			if err != nil {
				t.Fatal(err)
			}
			return info.Size()
		}
		tried := func(call string) {
			t.Helper()
			wait(10 * time.Second)
			before := size()
			calls := r.hw.count(call)
			wait(time.Hour)
			if after, again := size(), r.hw.count(call)-calls; after != before || again < 30 {
				t.Errorf("%s: record grew by %d bytes from %d in %d calls", call, after-before, before, again)
			}
		}

		r.boot = "boot-2"
		clear(r.hw.vlan)
		r.hw.set(func() { r.hw.fault["setup "+vfName(1)] = errors.New("no VF yet") })
		r.start(t)
		go r.Run(t.Context())
		tried("setup")
		r.hw.set(func() { clear(r.hw.fault) })
		wait(2 * lastPause)
		if err := r.Ready("uid-p1"); err != nil {
			t.Error(err)
		}

		r.hw.set(func() { r.hw.fault["free "+vfName(0)] = errors.New("PF is gone") })
		if err := r.unprepare(t, claim); err == nil {
			t.Error("Unprepare succeeded despite the fault")
		}
		tried("free")
		r.hw.set(func() { r.hw.fault["return uid-c1"] = errors.New("still there") })
		tried("return")

		r.hw.set(func() { clear(r.hw.fault) })
		if err := r.unprepare(t, claim); err != nil {
			t.Error(err)
		}
		r.clean(t)
	})
}

// If a power loss drops an "undone" phase, the newer claim keeps the device.
func TestPowerLossBetweenTwoClaims(t *testing.T) {
	r := newRig(t)
	first := basicClaim()
	second := newClaim("c2", "p2", map[string]string{"net0": `{"vlan":9}`}, 0)
	r.api.add(first, second)
	r.mustPrepare(t, first)
	path := filepath.Join(r.dir, "devices", "uid-c1.jsonl")
	saved, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.unprepare(t, first); err != nil {
		t.Fatal(err)
	}
	r.mustPrepare(t, second)
	if err := os.WriteFile(path, saved, 0o600); err != nil {
		t.Fatal(err)
	}
	r.boot = "boot-2"
	clear(r.hw.vlan)
	r.start(t)
	if diff := cmp.Diff(map[string]int32{vfName(0): 9}, r.hw.vlans()); diff != "" {
		t.Error(diff)
	}
	if rows := r.rows.Allocations(); len(rows) != 1 || rows[0].ClaimUID != second.UID {
		t.Errorf("rows: %v", rows)
	}
}

func TestCorruptRecord(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"last line":  func(b []byte) []byte { return append(bytes.TrimSuffix(b, []byte("\n")), "x\nx\n"...) },
		"first line": func(b []byte) []byte { return append([]byte("x"), b...) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			bad := basicClaim()
			good := newClaim("c2", "p2", nil, 1)
			r.api.add(bad, good)
			r.mustPrepare(t, bad, good)

			path := filepath.Join(r.dir, "devices", "uid-c1.jsonl")
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, damage(b), 0o600); err != nil {
				t.Fatal(err)
			}
			r.start(t)

			// Recovered from the readable part of the record, or else from the claim status.
			if rows := r.rows.Allocations(); len(rows) != 2 {
				t.Errorf("rows: %v", rows)
			}
			kept, err := os.ReadDir(filepath.Join(r.dir, "quarantine"))
			if err != nil || len(kept) == 0 {
				t.Errorf("quarantine: %v, %v", kept, err)
			}

			if err := errors.Join(r.unprepare(t, bad), r.unprepare(t, good)); err != nil {
				t.Fatal(err)
			}
			r.clean(t)
		})
	}
}

// A salvaged record remembers which devices were freed, even across a crash. They may belong to
// another claim now.
func TestCorruptRecordOfAHalfFreedClaim(t *testing.T) {
	r := newRig(t)
	half := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
	next := newClaim("c2", "p2", map[string]string{"net0": `{"vlan":9}`}, 1)
	r.api.add(half, next)
	r.mustPrepare(t, half)
	r.hw.set(func() { r.hw.fault["free "+vfName(0)] = errors.New("injected fault") })
	if err := r.unprepare(t, half); err == nil {
		t.Fatal("Unprepare succeeded despite the fault")
	}
	r.mustPrepare(t, next)

	path := filepath.Join(r.dir, "devices", "uid-c1.jsonl")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, append(b, "x\n"...), 0o600); err != nil {
		t.Fatal(err)
	}

	_ = r.Close()
	r.open(t)
	rec, state, err := r.acquire(t.Context(), "uid-c1")
	if err != nil || state.phase != releasing || !cmp.Equal(state.touched, map[int]bool{0: true}) {
		t.Fatalf("record is %+v, %v", state, err)
	}
	if err := rec.Close(); err != nil { // killed
		t.Fatal(err)
	}

	r.start(t)
	if diff := cmp.Diff(map[string]int32{vfName(0): 5, vfName(1): 9}, r.hw.vlans()); diff != "" {
		t.Error(diff)
	}

	r.hw.set(func() { clear(r.hw.fault) })
	if err := r.unprepare(t, half); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]int32{vfName(1): 9}, r.hw.vlans()); diff != "" {
		t.Error(diff)
	}
	if err := r.unprepare(t, next); err != nil {
		t.Fatal(err)
	}
	r.clean(t)
}

// A record that is read late never frees a device that another claim has taken.
func TestSupersededIsTriedAgain(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	_ = r.Close()
	r.open(t)
	r.hw.set(func() { r.hw.fault["return uid-c1"] = errors.New("injected fault") })
	held := map[deviceUse]journal.Key{{device: vfName(0)}: "uid-c2"}
	if err := r.recoverRecord(t.Context(), "uid-c1", held); err == nil {
		t.Fatal("Unprepare succeeded despite the fault")
	}
	r.hw.set(func() { clear(r.hw.fault) })
	if err := r.releaseAgain(t.Context(), "uid-c1"); err != nil {
		t.Fatal(err)
	}
	if n := r.hw.count("free"); n != 0 {
		t.Errorf("another claim's device was freed %d times", n)
	}
	if keys, err := r.records.Keys(); err != nil || len(keys) != 0 {
		t.Errorf("records: %v, %v", keys, err)
	}
}

// A locked record blocks only its own pod, until it becomes readable.
func TestRecoverUnreadRecord(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	_ = r.Close()
	r.open(t)

	// The lock belongs to the open file, as if another process held it.
	file, err := os.Open(r.records.Path(journal.Key(claim.UID)))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}

	busy, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := r.recoverRecord(busy, journal.Key(claim.UID), map[deviceUse]journal.Key{}); err == nil {
		t.Fatal("the locked record was read")
	}
	if err := r.Ready("uid-p1"); err == nil || !strings.Contains(err.Error(), "cannot read the pod's prepared devices yet") {
		t.Errorf("its pod: %v", err)
	}
	if err := r.Ready("uid-p2"); err != nil {
		t.Errorf("another pod: %v", err)
	}

	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	eventually.True(t, "the record to be read", func() bool { return r.Ready("uid-p1") == nil && len(r.rows.OfClaim(claim.UID)) == 1 })
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A delayed setup after a reboot also updates the status.
func TestStatusOfLateSetUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		claim := basicClaim()
		r.api.add(claim)
		r.mustPrepare(t, claim)
		r.api.set(func() { r.api.claims[types.NamespacedName{Namespace: "default", Name: "c1"}].Status.Devices = nil })
		r.boot = "boot-2"
		r.hw.fault["setup "+vfName(0)] = errors.New("the PF is not there yet")
		r.start(t)
		r.hw.set(func() { clear(r.hw.fault) })
		go r.Run(t.Context())
		wait(lastPause)
		synctest.Wait()
		if got := r.api.devices(claim); len(got) != 1 {
			t.Errorf("status: %v", got)
		}
	})
}

func TestRebootIsRecognizedByTheKernelsBootID(t *testing.T) {
	r := newRig(t)
	r.prepared(t, basicClaim())
	prepared := r.hw.vlans()
	clear(r.hw.vlan)
	r.boot = ""

	r.start(t)

	assert.Equal(t, prepared, r.hw.vlans())
}

func TestSetupIsNotRetriedOnceTheKubeletHasRepeatedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		unfinishedAfterReboot(t, r, "setup")
		r.mustPrepare(t, basicClaim())
		setups := r.hw.count("setup")

		r.runFor(t, lastPause)

		assert.Equal(t, setups, r.hw.count("setup"))
	})
}

func TestFailedPrepareAfterARebootKeepsTheDeviceAndBlocksOnlyItsPod(t *testing.T) {
	r := newRig(t)
	c := r.prepared(t, basicClaim())
	r.hw.fault["setup "+vfName(0)] = errInjected
	r.reboot(t)

	require.Error(t, r.prepare(t, c)[c.UID].Err)

	assert.Len(t, r.rows.OfPod("uid-p1"), 1)
	assert.ErrorIs(t, r.Ready("uid-p1"), errInjected)
	assert.NoError(t, r.Ready("uid-p2"))
}
