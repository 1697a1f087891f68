// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// reason checks that the explanation of onlyAddr's lease contains want, or is empty for "".
func (sc scene) reason(want string) {
	sc.t.Helper()
	got, err := Reason(sc.t.Context(), sc, sc.lease(onlyAddr))
	if err != nil || !strings.Contains(got, want) || want == "" && got != "" {
		sc.t.Errorf("reason %q, %v; want %q", got, err, want)
	}
}

func TestCreateTimesOut(t *testing.T) {
	w := newScene(t)
	w.inject("create", loseAnswer, 1)
	w.add(w.a, w.barePod(), one)
	w.inject("create", loseAnswer, 1) // this time the lease has another token
	w.addWants(ErrFull, w.a, w.barePod(), one)
}

func TestCreateLandsAfterDel(t *testing.T) {
	w := newScene(t)
	w.inject("create", loseRequest, writeAttempts)
	s := w.wait(w.startAdd(w.a, w.barePod(), one))
	w.leasesAfter(time.Minute, 0)
	w.mem.put(Object("", "", onlyAddr, w.a.agent.holder(w.a.journal, s.Owner, &s.requests[0], 0)), true)
	w.notify(nil, w.lease(onlyAddr))
	w.leasesAfter(time.Second, 0)
}

func TestLateDeleteMeetsReuse(t *testing.T) {
	w := newScene(t)
	first := w.add(w.a, w.barePod(), one)
	w.inject("delete", loseAnswer, 1)
	w.del(first)
	w.leasesAfter(time.Second, 0)
	w.add(w.b, w.barePod(), one)
	w.leasesAfter(time.Minute, 1)
	if got := w.injected[injection{"delete", noFault}]; got != 1 {
		t.Errorf("the delete was repeated %d times, want 1", got)
	}
}

func TestDelNeverComes(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	s := w.add(w.a, w.barePod(), one)
	w.reason("")
	w.pods[s.Pod.Name] = Pod{UID: s.Pod.UID, Finished: true}
	w.reason("has finished")
	w.deletePod(s.Pod)
	w.leasesAfter(2*time.Hour, 1)
	w.reason("was deleted; node node0 has not confirmed")
	w.powerOff(w.a)
	w.powerOn(w.a)
	w.leasesAfter(time.Second, 0)
}

func TestDelDuringOutage(t *testing.T) {
	w := newScene(t)
	first := w.add(w.a, w.barePod(), sparse)
	second := w.add(w.b, w.barePod(), sparse)
	w.a.stopAgent()
	w.b.partitioned = true
	w.del(first)
	w.del(second)
	w.leasesAfter(10*time.Minute, 2)
	w.startAgent(w.a)
	w.leasesAfter(time.Second, 1)
	w.reconnect(w.b)
	w.leasesAfter(requestTimeout+releaseRetry, 0)
}

func TestScaleDown(t *testing.T) {
	w := newScene(t)
	for i := range 500 {
		w.add(w.nodes[i%10], w.barePod(), sparse)
	}
	w.reconnect(w.a)
	w.run(time.Minute)
	if held := w.a.agent.Stats().Held; held != 50 {
		t.Errorf("after a list, a node remembers %d leases, want its own 50", held)
	}
	w.inject("delete", loseRequest, 1000)
	for len(w.sandboxes) > 1 {
		w.del(w.sandboxes[0])
	}
	w.leasesAfter(2*time.Minute, 1)
}

func TestPartitionedNode(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	w.add(w.a, w.replica("web-0"), sticky(one))
	w.a.partitioned = true
	w.a.Ready = false
	successor := w.replica("web-0")
	w.run(2 * nodeGrace)
	w.addWants(ErrInUse, w.b, successor, sticky(one))
	w.reason("node node0 is not ready")
	w.powerOff(w.a)
	w.a.OutOfService = true
	w.reason("node node0 is out of service")
	w.run(time.Minute)
	w.add(w.b, successor, sticky(one))
}

func TestAbsentNode(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	w.deletePod(w.add(w.a, w.barePod(), one).Pod)
	remaining := w.add(w.a, w.barePod(), sparse)
	w.powerOff(w.a)
	for _, absent := range []bool{true, false, true} { // a return restarts the wait
		w.a.absent = absent
		w.leasesAfter(nodeGrace-time.Second, 2)
	}
	w.reason("absent for 10 minutes")
	w.leasesAfter(2*time.Minute, 1)
	w.deletePod(remaining.Pod)
	w.leasesAfter(time.Minute, 0)
}

func TestDelayForDeletedNodeIsConfigurable(t *testing.T) {
	w := newScene(t)
	w.deletePod(w.add(w.a, w.barePod(), one).Pod)
	w.powerOff(w.a)
	w.a.absent = true
	c := NewCollector(simStore{w: w.world}, time.Minute, func(*Lease, Cause) {})
	c.sched = w
	for _, want := range []int{1, 1, 0} {
		w.spawn(func() { c.Sweep(t.Context(), []*Lease{w.lease(onlyAddr)}, w) })
		w.leasesAfter(40*time.Second, want)
	}
}

func TestReleaseNodeKeepsLaterHolders(t *testing.T) {
	store := NewMemory()
	ctx := t.Context()
	dead := Holder{Node: "dead", Token: "1"}
	other := Holder{Node: "other", Token: "2"}
	later := Holder{Node: "dead", Token: "3"}
	confirmed, _ := store.Create(ctx, Object("", "", onlyAddr, dead, other))
	store.Update(ctx, withHolders(confirmed, []Holder{dead, other, later}))
	err := ReleaseNode(ctx, store, confirmed, "dead")
	if l, _ := store.Get(ctx, confirmed.Name); err != nil || !slices.Equal(l.Spec.Holders, []Holder{other, later}) {
		t.Errorf("holders %v, %v; want %v and %v", l.Spec.Holders, err, other, later)
	}
}

func TestHolderWithoutRecord(t *testing.T) {
	for name, start := range map[string]func(scene) *sandbox{
		"imported":    func(w scene) *sandbox { return w.importPod(w.a, onlyAddr) },
		"wiped":       func(w scene) *sandbox { defer w.wipe(w.a); return w.add(w.a, w.barePod(), one) },
		"quarantined": func(w scene) *sandbox { s := w.add(w.a, w.barePod(), one); s.quarantine(); return s },
	} {
		t.Run(name, func(t *testing.T) {
			w := newScene(t)
			s := start(w)
			w.pods[s.Pod.Name] = Pod{UID: "mirror", StaticUID: s.Pod.UID}
			w.leasesAfter(10*time.Minute, 1)
			w.del(s)
			w.replica(s.Pod.Name) // another pod with that name
			w.leasesAfter(podGrace-time.Second, 1)
			if got := w.a.agent.Stats().Waiting; got != 1 {
				t.Errorf("%d addresses are waiting, want 1", got)
			}
			w.leasesAfter(3*pollInterval, 0)
		})
	}
}

func TestImportedContainerWithRecord(t *testing.T) {
	w := newScene(t)
	w.a.agent.cfg.Running = w.exists
	s := w.importPod(w.a, onlyAddr)
	w.a.records[s.Container] = s
	w.run(10 * time.Minute)
	w.sent("a running pod", 0, 0)
	w.deletePod(s.Pod)
	w.leasesAfter(10*time.Minute, 1)
	w.reason("imported from whereabouts")
	w.del(s)
	w.leasesAfter(2*pollInterval, 0)
}

func TestNewSandboxReusesImportedAddress(t *testing.T) {
	w := newScene(t)
	old := w.importPod(w.a, onlyAddr)
	w.run(time.Minute)
	w.del(old)
	if w.wait(w.startAdd(w.a, w.barePod(), one)).err == nil {
		t.Error("another pod got the imported address")
	}
	s := w.add(w.a, old.Pod, one)
	if held := w.a.agent.Stats().Held; held != 1 {
		t.Errorf("%d addresses are held, want 1", held)
	}
	w.del(s)
	w.leasesAfter(time.Second, 0)
}

func TestWipeBeforeAllocation(t *testing.T) {
	w := newScene(t)
	s := w.startAdd(w.a, w.barePod(), one)
	w.wipe(w.a)
	if w.wait(s).err == nil {
		t.Error("leased an address without a record")
	}
}

func TestUnreadableRecord(t *testing.T) {
	w := newScene(t)
	s := w.add(w.a, w.barePod(), one)
	w.del(s)
	w.deletePod(s.Pod)
	s.unreadable = true
	w.a.records[s.Record] = s
	w.leasesAfter(10*time.Minute, 1)
	s.unreadable = false
	w.leasesAfter(2*pollInterval, 0)
}
