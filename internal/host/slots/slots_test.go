// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package slots

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
)

// The test binary is also the process that is killed, and the delegate that outlives it.
const helperEnv = "SLOTS_TEST_HELPER"

func TestMain(m *testing.M) {
	var err error
	switch os.Getenv(helperEnv) {
	case "take":
		err = helperTake(os.Args[1])
	case "wait":
		time.Sleep(time.Minute) // simulates a hanging delegate
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Println("error:", err)
		os.Exit(1)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, limit int) *Pool {
	t.Helper()
	p, err := Open(filepath.Join(t.TempDir(), "state"), limit)
	must(t, err)
	return p
}

// soon returns a context for a Take that is expected to time out.
func soon(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func take(t *testing.T, p *Pool, urgent bool) *os.File {
	t.Helper()
	f, err := p.Take(t.Context(), urgent)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() }) // most were closed in the test
	return f
}

func wantBusy(t *testing.T, p *Pool, urgent bool) {
	t.Helper()
	if _, err := p.Take(soon(t), urgent); !errors.Is(err, ErrBusy) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("urgent %t: got %v", urgent, err)
	}
}

func TestLimits(t *testing.T) {
	cpus := max(2*runtime.NumCPU(), 64)
	for _, tt := range []struct{ limit, slots, kept int }{
		{1, 1, 0}, {2, 2, 1}, {3, 3, 1}, {4, 4, 1}, {8, 8, 2}, {11, 11, 2}, {0, cpus, cpus / 4},
	} {
		t.Run(fmt.Sprint(tt.limit), func(t *testing.T) {
			p := open(t, tt.limit)
			var general []*os.File
			for range tt.slots - tt.kept {
				general = append(general, take(t, p, false))
			}
			wantBusy(t, p, false)
			for range tt.kept {
				take(t, p, true)
			}
			wantBusy(t, p, true)
			// Both kinds of call can take an unreserved slot.
			must(t, general[0].Close())
			again := take(t, p, true)
			wantBusy(t, p, false)
			must(t, again.Close())
			take(t, p, false)
			wantBusy(t, p, true)
		})
	}
	if _, err := Open(t.TempDir(), -1); err == nil {
		t.Error("a negative limit was accepted")
	}
}

// Urgent calls use the reserved slots first.
func TestUrgentTakesItsShareFirst(t *testing.T) {
	p := open(t, 8)
	for range 2 {
		take(t, p, true)
	}
	for range 6 {
		take(t, p, false)
	}
	wantBusy(t, p, false)
}

// The queued calls never get a slot, so an urgent call behind them would hang.
func TestUrgentNeverWaitsBehindOthers(t *testing.T) {
	p := open(t, 4)
	for range 3 {
		take(t, p, false)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if _, err := p.Take(ctx, false); !errors.Is(err, ErrBusy) {
				t.Errorf("a waiter got %v", err)
			}
		})
	}
	for range 10 {
		f, err := p.Take(t.Context(), true)
		must(t, err)
		must(t, f.Close())
	}
	cancel()
	wg.Wait()
}

// With more calls than slots, the limit holds and every call runs.
func TestEachGetsItsTurn(t *testing.T) {
	const limit, calls, rounds = 8, 60, 3
	p := open(t, limit)
	var running, most, urgentDone, done atomic.Int32
	var wg sync.WaitGroup

	for i := range calls {
		urgent := i%10 == 0
		wg.Go(func() {
			for range rounds {
				f, err := p.Take(t.Context(), urgent)
				if err != nil {
					t.Error(err)
					return
				}
				n := running.Add(1)
				for old := most.Load(); n > old && !most.CompareAndSwap(old, n); old = most.Load() {
				}
				for most.Load() < 2 { // the first call waits for a second one
					runtime.Gosched()
				}
				runtime.Gosched()
				running.Add(-1)
				if urgent {
					urgentDone.Add(1)
				} else {
					done.Add(1)
				}
				if err := f.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()

	if most.Load() > limit || most.Load() < 2 {
		t.Errorf("%d ran at once", most.Load())
	}
	if urgentDone.Load() != calls/10*rounds || done.Load() != (calls-calls/10)*rounds {
		t.Errorf("%d urgent and %d other calls ran", urgentDone.Load(), done.Load())
	}
}

// The holder of the gate gets the next slot.
func TestHeadOfQueueIsNotOvertaken(t *testing.T) {
	p := open(t, 2)
	held := take(t, p, false)
	got := make(chan *os.File, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		f, err := p.Take(t.Context(), false)
		if err != nil {
			t.Error(err)
		}
		got <- f
	})
	eventually.True(t, "the waiter to hold the gate", func() bool {
		taken, err := p.taken("gate")
		return err == nil && taken
	})
	must(t, held.Close())
	for range 20 {
		if f, err := p.Take(soon(t), false); err == nil {
			must(t, f.Close())
			t.Fatal("a later call overtook it")
		}
		if len(got) > 0 {
			break
		}
	}
	wg.Wait()
	must(t, (<-got).Close())
	must(t, take(t, p, false).Close())
}

// waiters counts the calls that /proc/locks lists as blocked on a file.
func waiters(t *testing.T, p *Pool, name string) int {
	t.Helper()
	info, err := os.Stat(filepath.Join(p.dir, name))
	must(t, err)
	locks, err := os.ReadFile("/proc/locks")
	must(t, err)
	file := fmt.Sprintf(":%d ", info.Sys().(*syscall.Stat_t).Ino)
	n := 0
	for line := range strings.Lines(string(locks)) {
		if strings.Contains(line, "-> FLOCK") && strings.Contains(line, file) {
			n++
		}
	}
	return n
}

// Queued calls sleep in the kernel, and cancelled ones release the gate.
func TestWaitersSleep(t *testing.T) {
	const calls = 20
	p := open(t, 2)
	held := take(t, p, false)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range calls {
		wg.Go(func() {
			if _, err := p.Take(ctx, false); !errors.Is(err, ErrBusy) {
				t.Errorf("a waiter got %v", err)
			}
		})
	}
	eventually.True(t, "the calls to block in flock", func() bool { return waiters(t, p, "gate") == calls-1 })
	wantBusy(t, p, false)
	cancel()
	wg.Wait()
	must(t, held.Close())
	for range 3 {
		must(t, take(t, p, false).Close())
	}
}

func helperTake(state string) error {
	p, err := Open(state, 2)
	if err != nil {
		return err
	}
	f, err := p.Take(context.Background(), false)
	if err != nil {
		return err
	}
	child := exec.Command(os.Args[0], state)
	child.Env = append(os.Environ(), helperEnv+"=wait")
	child.ExtraFiles = []*os.File{f}
	if err := child.Start(); err != nil {
		return err
	}
	fmt.Println(child.Process.Pid)
	return child.Wait()
}

// A delegate keeps the slot after its parent is killed.
func TestDelegateKeepsTheSlot(t *testing.T) {
	state := filepath.Join(t.TempDir(), "state")
	cmd := exec.CommandContext(t.Context(), os.Args[0], state)
	cmd.Env = append(os.Environ(), helperEnv+"=take")
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	var delegate int
	if _, err := fmt.Sscan(line, &delegate); err != nil {
		t.Fatalf("helper printed %q", line)
	}
	p, err := Open(state, 2)
	must(t, err)
	wantBusy(t, p, false)
	must(t, cmd.Process.Kill())
	_ = cmd.Wait() // it was killed
	wantBusy(t, p, false)
	must(t, syscall.Kill(delegate, syscall.SIGKILL))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	f, err := p.Take(ctx, false)
	must(t, err)
	must(t, f.Close())
}

func TestDeadlineBeforeSlot(t *testing.T) {
	p := open(t, 2)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	// A free slot is returned even after the deadline.
	f, err := p.Take(ctx, true)
	must(t, err)
	must(t, f.Close())
}

// BenchmarkTake measures the uncontended case.
func BenchmarkTake(b *testing.B) {
	p := open(b, 8)
	for b.Loop() {
		f, err := p.Take(b.Context(), false)
		must(b, err)
		must(b, f.Close())
	}
}

// Calls start at different slots, but even a huge limit creates only a few lock files.
func TestCallsSpreadOverFewSlots(t *testing.T) {
	p := open(t, 1<<30)
	used := map[string]bool{}
	for range 1000 {
		f, err := p.Take(t.Context(), false)
		must(t, err)
		used[f.Name()] = true
		Release(f)
	}
	if len(used) < 2 || len(used) > defaultLimit {
		t.Errorf("1000 calls in sequence used %d slots, want 2 to %d", len(used), defaultLimit)
	}
}
