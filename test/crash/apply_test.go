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
		s := recording(t, tl, extra)
		s.startAgent(t, before, after)
		s.present = func(t *testing.T, s *fixture) {
			t.Helper()
			if diff := cmp.Diff(s.plug.holds(), files(t, s.at("hold"))); diff != "" {
				t.Errorf("the delegates hold (-want +got):\n%s", diff)
			}
		}
		return s
	}
}

// startAgent replaces the fixture's manifests with an agent.
func (fi *fixture) startAgent(t *testing.T, before, after string) {
	t.Helper()
	socket := fi.at("agent.sock")
	fi.plug = &plug{agent: plannertest.Listen(t, socket), before: before, after: after}
	fi.plug.ask(before)
	fi.conf["agentSocket"] = socket
	delete(fi.conf, "manifests")
	fi.announce(t)
}

// announce passes the fixture's networks to the agent.
func (fi *fixture) announce(t *testing.T) {
	t.Helper()
	for i, name := range []string{"neta", "netb"} {
		b, err := json.Marshal(fi.confs[i+1])
		if err != nil {
			t.Fatal(err)
		}
		fi.plug.agent.Network(name, string(b))
	}
}

// holds returns the delegates' hold files expected for the current annotation.
func (p *plug) holds() []string {
	all := []string{container + "-eth0-pa"}
	for element := range strings.SplitSeq(p.asked, ",") {
		if name, ifName, ok := strings.Cut(element, "@"); ok && element != p.fails {
			all = append(all, container+"-"+ifName+"-"+map[string]string{"neta": "pb", "netb": "pc"}[name])
		}
	}
	slices.Sort(all)
	return all
}

// applyRequest builds the input of "weft-cni apply".
func (fi *fixture) applyRequest(t *testing.T, verb string) apply.Request {
	t.Helper()
	const key = container + "-eth0"
	if fi.plug.begun.IsZero() {
		store, err := journal.Open(fi.at("state/attachments"), record.Kind)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		st, err := store.Read(key)
		if err != nil || len(st.Intents) == 0 {
			t.Fatalf("the record before an order: %v %+v", err, st)
		}
		fi.plug.begun = st.Intents[0].Time
	}
	conf, err := json.Marshal(fi.conf)
	if err != nil {
		t.Fatal(err)
	}
	task := map[string]apply.Task{applied: apply.Plug, undone: apply.Undo, repaired: apply.Repair}[verb]
	return apply.Request{Version: apply.Version, Task: task, Conf: conf, Key: key, Begun: fi.plug.begun, Lost: fi.plug.lost}
}

// checkAnswer checks that an uninterrupted apply finished with only the expected failures.
func (p *plug) checkAnswer(t *testing.T, s *fixture, a answer) {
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
		s.present(t, s)
	}
}

// applyWhenIdle retries an apply request while the record is busy, as the agent does.
func (fi *fixture) applyWhenIdle(t *testing.T, verb string) answer {
	t.Helper()
	var a answer
	eventually.True(t, "the record to be unlocked", func() bool {
		a = fi.call(t, verb, plain)
		return !strings.Contains(a.stdout, `"`+string(apply.Busy)+`"`)
	})
	fi.plug.checkAnswer(t, fi, a)
	return a
}

// untouched checks that the networks the pod keeps saw exactly one ADD and no DEL.
func (fi *fixture) untouched(t *testing.T) {
	t.Helper()
	if fi.plug.real {
		return
	}
	kept := []string{"eth0"}
	for element := range strings.SplitSeq(fi.plug.before, ",") {
		if _, ifName, ok := strings.Cut(element, "@"); ok && slices.Contains(strings.Split(fi.plug.after, ","), element) {
			kept = append(kept, ifName)
		}
	}
	calls := map[string][]string{}
	for _, e := range fi.events(t) {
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
		s := plugged(one, two, map[string]map[string]any{"pc": {"fail": map[string]any{"ADD": map[string]any{"code": 11, "msg": "no"}}}})(t, tl)
		s.plug.fails = "netb@b"
		return s
	}
	asleep := func(before, after, command string) func(t *testing.T, tl tools) *fixture {
		return plugged(before, after, map[string]map[string]any{"pc": {
			"sleep": map[string]any{command: "1m"}, "child": map[string]any{command: "1m"},
		}})
	}
	lost := []string{"ADD", gone}
	return []scenario{
		{name: "attach then apply", setup: attach, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, every: 5},
		{name: "attach then DEL", setup: attach, before: change, kill: applied, after: []string{"DEL"}, every: 7},
		{name: "attach then GC", setup: attach, before: change, kill: applied, after: []string{"GC"}, every: 20},
		{name: "detach then apply", setup: detach, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, every: 7},
		{name: "detach then DEL", setup: detach, before: change, kill: applied, after: []string{"DEL"}, every: 10},
		{name: "exchange then apply", setup: exchange, before: change, kill: applied, after: []string{applied, "CHECK", "DEL"}, every: 8},
		{name: "exchange then DEL", setup: exchange, before: change, kill: applied, after: []string{"DEL"}, every: 14},
		{name: "broken then apply", setup: broken, before: change, kill: applied, after: []string{applied, "DEL"}, every: 9, from: secondHalf},
		{name: "asleep then apply", setup: asleep(one, two, "ADD"), before: change, kill: applied, after: []string{applied, "DEL"}, every: 2, from: lastClone, stall: stall},
		{name: "asleep then DEL", setup: asleep(one, two, "ADD"), before: change, kill: applied, after: []string{"DEL"}, every: 2, from: lastClone, stall: stall},
		{name: "orphan then undo", setup: plugged(two, two, nil), before: lost, kill: undone, after: []string{undone}, every: 7},
		{name: "orphan then DEL", setup: plugged(two, two, nil), before: lost, kill: undone, after: []string{"DEL"}, every: 8},
	}
}

// minApplyKillPoints is minKillPoints for applyScenarios.
const minApplyKillPoints = 90

func TestCrashOfApply(t *testing.T) {
	runScenarios(t, newTools(t), applyScenarios(), minApplyKillPoints)
}
