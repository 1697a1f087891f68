// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/crash/ptrace"
)

// minKills is the number of kill points that a full run of a test must reach.
type minKills int64

// A kill point starts 10 to 30 processes, so the default run takes only every spread-th point of each
// scenario.
const spread = 7

// stride returns 1 if all kill points are to run: in CI, and when -run selects a scenario.
func stride() int {
	if os.Getenv("WEFT_CI") == "1" && !testing.Short() || selected() {
		return 1
	}
	return spread
}

func selected() bool { return strings.Contains(flag.Lookup("test.run").Value.String(), "/") }

// After every freshEvery kill points, a new ADD and DEL must work.
const freshEvery = 4

// scenario kills one weft-cni command at a series of system calls.
type scenario struct {
	name      string
	setup     func(t *testing.T, tl tools) *fixture
	before    []string                      // steps that complete first
	kill      string                        // the command to kill
	after     []string                      // steps that must clean up everything
	killEvery int                           // system calls between kill points
	from      func(calls []ptrace.Call) int // the first call, nil = 1
	to        func(calls []ptrace.Call) int // the last call, nil = all
	// stall is set for a command that hangs. It is killed after this long without a system call.
	stall time.Duration
}

// Steps other than CNI commands.
const (
	// newNetns: the sandbox gets another namespace under the old path.
	newNetns = "new namespace"
	// killedADD: an ADD is killed while its delegate sleeps.
	killedADD = "killed ADD"
	// byMultus: Multus attached the pod.
	byMultus = "ADD by Multus"
	// editAnnotation: the running pod's annotation changes.
	editAnnotation = "the pod asks for others"
	// revertAnnotation: that change is reverted.
	revertAnnotation = "the pod asks for what it had"
	// gone: the sandbox disappears without a DEL.
	gone = "the sandbox is gone"
	// loseLink: the kernel deletes one of the pod's links.
	loseLink = "a link is lost"
)

const stall = 300 * time.Millisecond

func scenarios() []scenario {
	healthy := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		return recording(t, tl, nil)
	}
	all := []scenario{
		{name: "ADD then DEL", setup: healthy, kill: "ADD", after: []string{"DEL"}, killEvery: 1},
		{name: "ADD then GC", setup: healthy, kill: "ADD", after: []string{"GC"}, killEvery: 6},
		{name: "ADD then ADD and DEL", setup: healthy, kill: "ADD", after: []string{"ADD", "DEL"}, killEvery: 4},
		{name: "ADD that undoes then DEL", setup: failing, kill: "ADD", after: []string{"DEL"}, killEvery: 4, from: secondHalf},
		{name: "ADD over an old one then DEL", setup: healthy, before: []string{"ADD", newNetns}, kill: "ADD", after: []string{"DEL"}, killEvery: 8},
		{name: "repeated ADD then DEL", setup: healthy, before: []string{"ADD"}, kill: "ADD", after: []string{"DEL"}, killEvery: 4},
		{name: "DEL then DEL", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, killEvery: 2},
		{name: "DEL then GC", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"GC"}, killEvery: 6},
		{name: "DEL then ADD and DEL", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"ADD", "DEL"}, killEvery: 6},
		{name: "DEL that takes over then DEL", setup: healthy, before: []string{byMultus}, kill: "DEL", after: []string{"DEL"}, killEvery: 3},
		{name: "GC that takes over then GC", setup: healthy, before: []string{byMultus}, kill: "GC", after: []string{"GC"}, killEvery: 8},
		{name: "GC that takes over then DEL", setup: healthy, before: []string{byMultus}, kill: "GC", after: []string{"DEL"}, killEvery: 8},
		{name: "GC then GC", setup: healthy, before: []string{"ADD"}, kill: "GC", after: []string{"GC"}, killEvery: 8},
		{name: "GC then DEL", setup: healthy, before: []string{"ADD"}, kill: "GC", after: []string{"DEL"}, killEvery: 8},
	}

	all = append(all, scenario{
		name: "DEL after a killed ADD then DEL", kill: "DEL", before: []string{killedADD}, after: []string{"DEL"}, killEvery: 4,
		setup: func(t *testing.T, tl tools) *fixture {
			t.Helper()
			return recording(t, tl, map[string]map[string]any{netaPlugin: {"sleep": map[string]any{"ADD": "1m"}}})
		},
	}, scenario{
		name: "DEL while pb sleeps then DEL", kill: "DEL", before: []string{"ADD"}, after: []string{"DEL"}, killEvery: 1,
		setup: func(t *testing.T, tl tools) *fixture {
			t.Helper()
			return recording(t, tl, map[string]map[string]any{netaPlugin: {"sleep": map[string]any{"DEL": "1s"}}})
		},
		from: lastClone, stall: stall,
	}, scenario{
		name: "GC while pb sleeps then DEL", kill: "GC", before: []string{"ADD"}, after: []string{"DEL"}, killEvery: 4,
		setup: func(t *testing.T, tl tools) *fixture {
			t.Helper()
			return recording(t, tl, map[string]map[string]any{netaPlugin: {"sleep": map[string]any{"GC": "1m"}}})
		},
		from: lastClone, stall: stall,
	})

	for _, kind := range []string{primaryPlugin, netaPlugin, netbPlugin} {
		asleep := func(t *testing.T, tl tools) *fixture {
			t.Helper()
			return recording(t, tl, map[string]map[string]any{kind: {
				"sleep": map[string]any{"ADD": "1m"}, "child": map[string]any{"ADD": "1m"}, "session": kind == netaPlugin,
			}})
		}
		for i, after := range []string{"DEL", "GC"} {
			all = append(all, scenario{
				name: "ADD while " + kind + " sleeps then " + after, setup: asleep, kill: "ADD",
				after: []string{after}, killEvery: 1 + i, from: lastClone, stall: stall,
			})
		}
	}
	return all
}

// failing makes the last delegate's ADD fail, which causes a rollback.
func failing(t *testing.T, tl tools) *fixture {
	t.Helper()
	f := recording(t, tl, map[string]map[string]any{
		netbPlugin: {"fail": map[string]any{"ADD": map[string]any{"code": 11, "msg": "no"}}},
	})
	f.failing = true
	return f
}

func secondHalf(calls []ptrace.Call) int { return len(calls) / 2 }

// lastClone returns a kill point shortly before the last process start.
func lastClone(calls []ptrace.Call) int {
	n := 1
	for i, c := range calls {
		if c.Name == "clone" || c.Name == "clone3" {
			n = i + 1
		}
	}
	return max(1, n-5)
}

func TestCrash(t *testing.T) {
	runScenarios(t, newTools(t), scenarios(), minKills(500))
}

// newTools builds the tools, and skips where they cannot be traced.
func newTools(t *testing.T) tools {
	t.Helper()
	weft := binaries.Weft(t, "weft-cni", "weft-planner")
	tl := tools{
		weft: filepath.Join(weft, "weft-cni"),
		path: weft + ":" + binaries.Delegate(t, primaryPlugin, netaPlugin, netbPlugin),
	}
	needPtrace(t, tl)
	return tl
}

// needPtrace skips where the kernel does not let a process trace its child.
func needPtrace(t *testing.T, tl tools) {
	t.Helper()
	err := ptrace.Probe(t.Context(), tl.weft, []string{"weft-cni"})
	if err == nil {
		return
	}
	if os.Getenv("WEFT_CI") == "1" {
		t.Fatal(err)
	}
	t.Skip(err)
}

// runScenarios runs the scenarios and checks the total number of kills.
func runScenarios(t *testing.T, tl tools, all []scenario, least minKills) {
	t.Helper()
	var killed atomic.Int64
	for i, sc := range all {
		t.Run(sc.name, func(t *testing.T) { sc.run(t, tl, i, &killed) })
	}
	t.Logf("%d kill points", killed.Load())
	if least /= minKills(stride()); !selected() && killed.Load() < int64(least) {
		t.Errorf("%d kill points, want at least %d", killed.Load(), least)
	}
}

// run tests the kill points. shift makes scenarios that kill the same command take different ones.
func (sc scenario) run(t *testing.T, tl tools, shift int, killed *atomic.Int64) {
	t.Helper()
	f := sc.prepare(t, tl)
	// Wait longer here: mistaking a slow machine for a hang would lose kill points.
	whole := f.kill(t, sc.kill, ptrace.Command{Stall: 10 * sc.stall})
	if sc.stall == 0 && f.plug != nil {
		f.plug.checkAnswer(t, f, whole) // confirm that the scenario does what its name says
	}
	if sc.kill == finished && sc.stall == 0 {
		f.nothingLeft(t)
	}
	calls := whole.Calls
	f.complete(t, "DEL") // also kills a sleeping delegate

	first := 1
	step := sc.killEvery
	if sc.from != nil {
		first = sc.from(calls)
	}
	if len(calls) < 10 {
		t.Fatalf("a whole %s makes only %d calls: %v", sc.kill, len(calls), calls)
	}
	last := len(calls)
	if sc.to != nil {
		last = sc.to(calls)
	}
	if sc.stall > 0 {
		last++ // never reached, so the kill happens during the hang
	}
	points := (last-first)/step + 1
	if sc.stall > 0 {
		shift = points - 1 // include the last point, when the delegate is running
	}

	for i := shift % min(stride(), points); i < points; i += stride() {
		n := first + i*step
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			sc.point(t, tl, n, i%freshEvery == 0, killed)
		})
	}
}

// prepare creates a fixture and runs the steps in before.
func (sc scenario) prepare(t *testing.T, tl tools) *fixture {
	t.Helper()
	f := sc.setup(t, tl)

	for _, step := range sc.before {
		switch step {
		case newNetns:
			f.write(t, "other", "")
			if err := os.Rename(f.at("other"), f.netns); err != nil {
				t.Fatal(err)
			}
		case killedADD:
			f.kill(t, "ADD", ptrace.Command{Stall: stall})
			f.delegates(t, nil) // later ADDs must not sleep
		case unfinishedDEL:
			if a := f.call(t, "DEL", plain); a.Status.ExitStatus() == 0 {
				t.Fatalf("want a failure of %s", a)
			}
		case byMultus:
			f.byMultus(t)
		case editAnnotation:
			f.plug.asks()
		case loseLink:
			if err := f.pod(t).RemoveLink(f.plug.lost.IfName); err != nil {
				t.Fatal(err)
			}
		case gone:
			if err := os.Remove(f.netns); err != nil {
				t.Fatal(err)
			}
		default:
			f.complete(t, step)
		}
	}
	return f
}

// point kills the command at system call n and verifies the cleanup.
func (sc scenario) point(t *testing.T, tl tools, n int, fresh bool, killed *atomic.Int64) {
	t.Helper()
	f := sc.prepare(t, tl)
	a := f.kill(t, sc.kill, ptrace.Command{KillAt: n, Stall: sc.stall})
	// This run may have made fewer calls and exited normally.
	if a.Status.Signaled() {
		killed.Add(1)
	}

	record := f.record(t)
	defer func() {
		if t.Failed() {
			at := "between two calls"
			if a.Killed {
				at = a.Calls[len(a.Calls)-1].String()
			}
			t.Logf("killed %s at call %d: %s\nrecord then:\n%sdelegates: %+v\n%s", sc.kill, n, at, record, f.events(t), a)
		}
	}()
	f.leasesHeld(t)
	if sc.kill == applied {
		f.untouched(t)
	}

	for _, verb := range sc.after {
		if verb == revertAnnotation {
			f.plug.ask(f.plug.before)
			continue
		}
		if (verb == "ADD" || verb == applied) && sc.stall > 0 {
			f.delegates(t, nil)
		}
		f.complete(t, verb)
		f.leasesHeld(t)
		if verb == applied {
			f.untouched(t)
		}
	}
	f.nothingLeft(t)

	// A new ADD must work. Checking that doubles the cost, so only some kill points do.
	if !fresh || f.plug != nil {
		return
	}
	if sc.stall > 0 {
		f.delegates(t, nil)
	}
	f.complete(t, "ADD")
	f.complete(t, "DEL")
	f.nothingLeft(t)
}
