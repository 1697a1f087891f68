// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// A sandbox with three networks is replaced by one with two. In every order of events the third entry
// is removed and other writers' entries stay.
func TestEntriesOfASandboxThatIsGone(t *testing.T) {
	for name, c := range map[string]struct {
		writes  int
		between func(r *replacement)
	}{
		"deleted before":                            {3, func(r *replacement) { r.del(); r.add() }},
		"deleted before, and quickly":               {2, func(r *replacement) { r.drop(r.old); r.put(finished(r.new)) }},
		"deleted before, the agent is replaced":     {3, func(r *replacement) { r.del(); r.replace(); r.add() }},
		"deleted while the new one is begun":        {2, func(r *replacement) { r.put(r.new); r.del(); r.add() }},
		"deleted after":                             {2, func(r *replacement) { r.add(); r.del() }},
		"deleted after, the agent is replaced":      {2, func(r *replacement) { r.add(); r.replace(); r.del() }},
		"added and deleted while the agent is down": {2, func(r *replacement) { r.stopAgent(); r.put(finished(r.new)); r.startAgent(); r.del() }},
		"rebooted, deleted after": {2, func(r *replacement) {
			r.stopAgent()
			r.put(dead(r.old))
			r.put(finished(r.new))
			r.startAgent()
			r.del()
		}},
		"rebooted, deleted before": {3, func(r *replacement) { r.stopAgent(); r.put(dead(r.old)); r.startAgent(); r.del(); r.add() }},
		"rebooted, the agent is replaced": {3, func(r *replacement) {
			r.stopAgent()
			r.put(dead(r.old))
			r.startAgent()
			r.replace()
			r.del()
			r.replace()
			r.add()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &replacement{rig: newRig(t)}
				r.startAgent()
				defer func() { r.stopAgent() }()
				r.pod("a")
				r.set("a", func(p *pod) { p.annotation = "[" + foreignText + "]" })
				r.old = finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb"))
				r.put(r.old)
				r.want("a", 1, append(statusOf(r.old, "10.0.0.2"), foreign)...)
				r.advance(time.Second)
				r.new = sandbox("c2", "a", "uid-a", "10.0.0.3/24")
				c.between(r)
				r.advance(time.Hour)
				r.want("a", c.writes, append(statusOf(r.new, "10.0.0.3"), foreign)...)
				if s := r.State("uid-a"); !s.InSync {
					t.Errorf("state %+v", s)
				}

				// Another writer may now use the name of a removed entry.
				r.drop(r.old)
				hot := `{"name":"default/netb","interface":"eth2"}`
				r.set("a", func(p *pod) { p.annotation = p.annotation[:len(p.annotation)-1] + "," + hot + "]" })
				r.advance(time.Hour)
				r.want("a", c.writes, append(statusOf(r.new, "10.0.0.3"), foreign, parsed(t, "["+hot+"]")[0])...)
			})
		})
	}
}

// replacement is a rig with an old and a new sandbox of one pod.
type replacement struct {
	*rig
	old, new *recordwatch.Sandbox
	stop     func()
}

func (r *replacement) del() {
	r.put(undone(r.old))
	r.drop(r.old)
	r.advance(time.Minute)
}

func (r *replacement) add() {
	r.put(r.new)
	r.put(finished(r.new))
	r.advance(time.Minute)
}

func (r *replacement) stopAgent() {
	r.stop()
	r.restart()
}

func (r *replacement) startAgent() {
	r.stop = r.run()
	r.advance(time.Minute)
}

func (r *replacement) replace() { r.stopAgent(); r.startAgent() }

// Entries are removed when the last sandbox is gone, unless the pod is ending too. Failed writes are
// retried and no state leaks.
func TestWithdraw(t *testing.T) {
	bubble(t, func(r *rig) {
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.pod("a")
		r.put(s)
		r.advance(time.Minute)
		r.switchTo(func() { r.fault = func(string) error { return errAPI } })
		r.drop(s)
		r.advance(time.Minute)
		r.want("a", 1, statusOf(s, "10.0.0.2")...)
		if n, _ := r.Lag(); n != 1 {
			t.Errorf("%d pods pending", n)
		}
		r.switchTo(func() { r.fault = nil })
		r.advance(10 * time.Minute)
		r.want("a", 2)

		for name, ends := range map[string]func(*pod){
			"b": func(p *pod) { p.deleting = true },
			"c": func(p *pod) { p.terminal = true },
			"d": func(p *pod) { p.uid = "another" },
		} {
			s := finished(sandbox("c-"+name, name, "uid-"+name, "10.0.0.4/24"))
			r.pod(name)
			r.put(s)
			r.advance(time.Minute)
			before := r.written()
			r.set(name, ends)
			r.drop(s)
			r.advance(10 * time.Minute)
			r.want(name, before, statusOf(s, "10.0.0.4")...)
		}
		if len(r.state) != 0 || len(r.queue.items) != 0 {
			t.Errorf("leaked %v, %v", r.state, r.queue.items)
		}
	})
}

// Entries from a previous boot are removed even if the record stays and no new sandbox starts.
func TestRebootedAndKept(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.put(s)
		r.advance(time.Minute)
		r.put(dead(s))
		r.advance(time.Hour)
		r.want("a", 2)
	})
}

// A pod that completes shortly after its sandbox is deleted keeps its status.
func TestCompleted(t *testing.T) {
	bubble(t, func(r *rig) {
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.pod("a")
		r.put(s)
		r.advance(time.Minute)
		r.drop(s)
		r.advance(10 * time.Second)
		r.set("a", func(p *pod) { p.terminal = true })
		r.advance(10 * time.Minute)
		r.want("a", 1, statusOf(s, "10.0.0.2")...)
		if len(r.state) != 0 || len(r.queue.items) != 0 {
			t.Errorf("leaked %v, %v", r.state, r.queue.items)
		}
	})
}

// An unreadable record may belong to a running sandbox, so its entries stay, even after quarantine.
func TestARecordThatCannotBeRead(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		s := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.put(s)
		r.advance(time.Minute)
		r.corrupt(s)
		r.advance(10 * time.Minute)
		r.want("a", 1, statusOf(s, "10.0.0.2")...)
		r.quarantine()
		r.Changed("uid-a")
		r.advance(10 * time.Minute)
		r.want("a", 1, statusOf(s, "10.0.0.2")...)
		// The read error was temporary.
		r.put(s)
		r.advance(time.Minute)
		r.drop(s)
		r.advance(time.Minute)
		r.want("a", 2)
	})
}

// A newer weft-cni creates the next sandbox with the same networks. The entries from its report stay
// until its record is gone.
func TestASuccessorThatCannotBeRead(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		old := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		r.put(old)
		r.advance(time.Minute)
		r.drop(old)
		next := sandbox("c2", "a", "uid-a", "10.0.0.3/24")
		r.corrupt(next)
		r.blind = errors.New("newer")
		if res := r.Report(r.t.Context(), reportOf(next)); !res.Done {
			t.Errorf("answer %+v", res)
		}
		r.advance(time.Hour)
		r.want("a", 2, statusOf(next, "10.0.0.3")...)
		r.quarantine()
		r.Changed("uid-a")
		r.advance(time.Minute)
		r.want("a", 3)
	})
}

// After the clock is set back, a sandbox with a failing DEL looks newer than its successor. The status
// must be the successor's.
func TestClockSetBack(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		old := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
		old.Begun = old.Begun.Add(time.Hour)
		r.put(old)
		r.advance(time.Minute)
		old = undone(old)
		old.Deletes = 1
		r.put(old)
		next := sandbox("c2", "a", "uid-a", "10.0.0.3/24")
		r.put(next)
		r.put(finished(next))
		r.advance(time.Minute)
		r.want("a", 2, statusOf(next, "10.0.0.3")...)
		r.drop(old)
		r.advance(time.Minute)
		r.want("a", 2, statusOf(next, "10.0.0.3")...)
	})
}

// A report arrives during a reconcile that saw no sandbox. It is answered as soon as the status is
// written, and no earlier.
func TestReportDuringReconcile(t *testing.T) {
	for name, before := range map[string]func(r *rig){
		"one was deleted": func(r *rig) {
			old := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
			r.put(old)
			r.advance(time.Minute)
			r.drop(old)
		},
		"there was none": func(r *rig) { r.Changed("uid-a") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.pod("a")
				s := sandbox("c2", "a", "uid-a", "10.0.0.3/24")
				answered := make(chan time.Duration, 1)
				r.read = func() {
					if len(r.ByPod("uid-a")) > 0 {
						return
					}
					r.read = nil
					r.switchTo(func() { r.slow = time.Second })
					r.put(s)
					start := time.Now()
					go func() { r.Report(r.t.Context(), reportOf(s)); answered <- time.Since(start) }()
					time.Sleep(time.Millisecond)
				}

				before(r)

				if took := <-answered; took < time.Second || took > 1100*time.Millisecond {
					t.Errorf("answered after %v", took)
				}
				r.advance(time.Minute)
				if now := r.annotation("a"); !strings.Contains(now, "10.0.0.3") {
					t.Errorf("status %s", now)
				}
			})
		})
	}
}

// The address of a pod that cannot start again may go to another pod.
func TestFirstFailedADDWithdrawsTheEntries(t *testing.T) {
	fail := func(r *rig, s *recordwatch.Sandbox) {
		req := reportOf(s)
		req.Error = &protocol.Error{Msg: "the master is missing"}
		r.Report(context.Background(), req)
	}
	for name, attempt := range map[string]func(*rig, *recordwatch.Sandbox){
		"rolled back":         func(r *rig, s *recordwatch.Sandbox) { r.put(s); r.drop(s); fail(r, s) },
		"the rollback failed": func(r *rig, s *recordwatch.Sandbox) { r.put(undone(s)); fail(r, s) },
		"without a plan":      func(r *rig, s *recordwatch.Sandbox) { r.AddFailed(s.PodUID) },
		"killed each time, which does not restart the delay": func(r *rig, s *recordwatch.Sandbox) {
			for range 3 {
				r.put(s)
				r.advance(time.Second)
				r.drop(s)
				r.advance(withdrawDelay / 3)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				old := finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24"))
				r.pod("a")
				r.put(old)
				r.advance(time.Minute)
				fail(r, old) // which means nothing while the pod has a sandbox
				r.advance(time.Second)
				r.drop(old)
				r.advance(time.Second)
				r.want("a", 1, statusOf(old, "10.0.0.2")...)

				attempt(r, sandbox("c2", "a", "uid-a", "10.0.0.3/24"))
				r.advance(time.Second)
				r.want("a", 2)

				started := finished(sandbox("c3", "a", "uid-a", "10.0.0.4/24"))
				r.put(started)
				r.advance(time.Hour)
				r.want("a", 3, statusOf(started, "10.0.0.4")...)
			})
		})
	}
}
