// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cni/planner/plannertest"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
)

// Steps that run "weft-cni apply".
const (
	applied  = "apply" // hot-plug
	undone   = "undo"  // orphan cleanup
	repaired = "repair"
)

// plug holds a fixture's agent and pod annotations.
type plug struct {
	agent         *plannertest.Agent
	before, after string // annotations
	// fails is the selection that is expected to fail.
	fails string
	// real is set for reference plugins, which do not log their calls.
	real  bool
	begun time.Time // time of the record's intent
	asked string
	lost  apply.Lost // the subject of a repair
}

func (p *plug) ask(annotation string) {
	p.asked = annotation
	p.agent.Ask(annotation)
}

func (p *plug) asks() { p.ask(p.after) }

// plugged returns a constructor for a fixture with recording delegates and an agent.
func plugged(before, after string, extra map[string]map[string]any) func(t *testing.T, tl tools) *fixture {
	return func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := recording(t, tl, extra)
		f.startAgent(t, before, after)
		f.present = func(t *testing.T, f *fixture) {
			t.Helper()
			if diff := cmp.Diff(f.plug.holds(), files(t, f.at("hold"))); diff != "" {
				t.Errorf("the delegates hold (-want +got):\n%s", diff)
			}
		}
		return f
	}
}

// startAgent replaces the fixture's manifests with an agent.
func (f *fixture) startAgent(t *testing.T, before, after string) {
	t.Helper()
	socket := f.at("agent.sock")
	f.plug = &plug{agent: plannertest.Listen(t, socket), before: before, after: after}
	f.plug.ask(before)
	f.conf["agentSocket"] = socket
	delete(f.conf, "manifests")
	f.announce(t)
}

// announce passes the fixture's networks to the agent.
func (f *fixture) announce(t *testing.T) {
	t.Helper()
	for i, name := range []string{"neta", "netb"} {
		b, err := json.Marshal(f.confs[i+1])
		if err != nil {
			t.Fatal(err)
		}
		f.plug.agent.Network(name, string(b))
	}
}

// holds returns the delegates' hold files expected for the current annotation.
func (p *plug) holds() []string {
	all := []string{container + "-eth0-pa"}
	for element := range strings.SplitSeq(p.asked, ",") {
		if name, ifName, ok := strings.Cut(element, "@"); ok && element != p.fails {
			all = append(all, container+"-"+ifName+"-"+map[string]string{"neta": netaPlugin, "netb": netbPlugin}[name])
		}
	}
	slices.Sort(all)
	return all
}

// applyRequest builds the input of "weft-cni apply".
func (f *fixture) applyRequest(t *testing.T, verb string) apply.Request {
	t.Helper()
	const key = container + "-eth0"
	if f.plug.begun.IsZero() {
		store, err := journal.Open(f.at("state/attachments"), record.Kind)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		st, err := store.Read(key)
		if err != nil || len(st.Intents) == 0 {
			t.Fatalf("the record before an order: %v %+v", err, st)
		}
		f.plug.begun = st.Intents[0].Time
	}
	conf, err := json.Marshal(f.conf)
	if err != nil {
		t.Fatal(err)
	}
	task := map[string]apply.Task{applied: apply.Plug, undone: apply.Undo, repaired: apply.Repair}[verb]
	return apply.Request{Version: apply.Version, Task: task, Conf: conf, Key: key, Begun: f.plug.begun, Lost: f.plug.lost}
}

// checkAnswer checks that an uninterrupted apply finished with only the expected failures.
func (p *plug) checkAnswer(t *testing.T, f *fixture, a answer) {
	t.Helper()
	if a.verb != applied && a.verb != undone && a.verb != repaired {
		return
	}
	var got apply.Response
	if err := json.Unmarshal([]byte(a.stdout), &got); err != nil || a.Status != 0 {
		t.Fatalf("got the error %v and %s, want a JSON answer and exit code 0", err, a)
	}
	outcomes := []apply.Outcome{apply.Done}
	if finished, ok := map[string]apply.Outcome{undone: apply.Gone, repaired: apply.Kept}[a.verb]; ok {
		outcomes = append(outcomes, finished) // the killed call had already finished
	}
	if !slices.Contains(outcomes, got.Outcome) || (len(got.Failed) > 0) != (p.fails != "") {
		t.Fatalf("unexpected outcome or failures: %s", a)
	}
	if a.verb != undone {
		f.present(t, f)
	}
}

// applyWhenIdle retries an apply request while the record is busy, as the agent does.
func (f *fixture) applyWhenIdle(t *testing.T, verb string) answer {
	t.Helper()
	var a answer
	eventually.True(t, "the record to be unlocked", func() bool {
		a = f.call(t, verb, plain)
		return !strings.Contains(a.stdout, `"`+string(apply.Busy)+`"`)
	})
	f.plug.checkAnswer(t, f, a)
	return a
}

// untouched checks that the networks the pod keeps saw exactly one ADD and no DEL.
func (f *fixture) untouched(t *testing.T) {
	t.Helper()
	if f.plug.real {
		return
	}
	kept := []string{"eth0"}
	for element := range strings.SplitSeq(f.plug.before, ",") {
		if _, ifName, ok := strings.Cut(element, "@"); ok && slices.Contains(strings.Split(f.plug.after, ","), element) {
			kept = append(kept, ifName)
		}
	}
	calls := map[string][]string{}
	for _, e := range f.events(t) {
		if slices.Contains(kept, e.IfName) && !e.End && e.Command != "CHECK" {
			calls[e.IfName] = append(calls[e.IfName], e.Command)
		}
	}
	for _, ifName := range kept {
		if got := calls[ifName]; !slices.Equal(got, []string{"ADD"}) {
			t.Errorf("the pod keeps %s, and its delegate was called for %v", ifName, got)
		}
	}
}

// applyScenarios kill hot-plug and orphan cleanup. The next apply, DEL or GC must recover.
func applyScenarios() []scenario {
	const one, two, other = "neta@a", "neta@a,netb@b", "netb@a"
	change := []string{"ADD", editAnnotation}
	attach, detach, exchange := plugged(one, two, nil), plugged(two, one, nil), plugged(one, other, nil)
	broken := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := plugged(one, two, map[string]map[string]any{netbPlugin: {"fail": map[string]any{"ADD": map[string]any{"code": 11, "msg": "no"}}}})(t, tl)
		f.plug.fails = "netb@b"
		return f
	}
	asleep := func(before, after, command string) func(t *testing.T, tl tools) *fixture {
		return plugged(before, after, map[string]map[string]any{netbPlugin: {
			"sleep": map[string]any{command: "1m"}, "child": map[string]any{command: "1m"},
		}})
	}
	lost := []string{"ADD", gone}

	return []scenario{
		{name: "attach then apply", setup: attach, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, killEvery: 5},
		{name: "attach then DEL", setup: attach, before: change, kill: applied, after: []string{"DEL"}, killEvery: 7},
		{name: "attach then GC", setup: attach, before: change, kill: applied, after: []string{"GC"}, killEvery: 20},
		{name: "detach then apply", setup: detach, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, killEvery: 7},
		{name: "detach then DEL", setup: detach, before: change, kill: applied, after: []string{"DEL"}, killEvery: 10},
		{name: "exchange then apply", setup: exchange, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, killEvery: 8},
		{name: "exchange then DEL", setup: exchange, before: change, kill: applied, after: []string{"DEL"}, killEvery: 14},
		{name: "broken then apply", setup: broken, before: change, kill: applied, after: []string{applied, "DEL"}, killEvery: 9, from: secondHalf},
		{name: "asleep then apply", setup: asleep(one, two, "ADD"), before: change, kill: applied, after: []string{applied, "DEL"}, killEvery: 2, from: lastClone, stall: stall},
		{name: "asleep then DEL", setup: asleep(one, two, "ADD"), before: change, kill: applied, after: []string{"DEL"}, killEvery: 2, from: lastClone, stall: stall},
		{name: "orphan then undo", setup: plugged(two, two, nil), before: lost, kill: undone, after: []string{undone}, killEvery: 7},
		{name: "orphan then DEL", setup: plugged(two, two, nil), before: lost, kill: undone, after: []string{"DEL"}, killEvery: 8},
	}
}

// minApplyKillPoints is minKillPoints for applyScenarios.
const minApplyKillPoints = 90

func TestCrashOfApply(t *testing.T) {
	runScenarios(t, newTools(t), applyScenarios(), minApplyKillPoints)
}
