// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// wantReason checks that the explanation of onlyAddr's lease contains want, or is empty for "".
func (sc scene) wantReason(want string) {
	sc.t.Helper()
	got, err := Reason(sc.t.Context(), sc, sc.lease(onlyAddr))
	require.NoError(sc.t, err)
	if want == "" {
		assert.Empty(sc.t, got)
	} else {
		assert.Contains(sc.t, got, want)
	}
}

func TestCreateTimesOut(t *testing.T) {
	sc := newScene(t)
	sc.inject("create", loseAnswer, 1)
	sc.add(sc.a, sc.barePod(), one)
	sc.inject("create", loseAnswer, 1) // this time the lease has another token
	sc.wantAddError(ErrFull, sc.a, sc.barePod(), one)
}

func TestCreateLandsAfterDel(t *testing.T) {
	sc := newScene(t)
	sc.inject("create", loseRequest, writeAttempts)
	s := sc.wait(sc.startAdd(sc.a, sc.barePod(), one))
	sc.wantLeasesAfter(time.Minute, 0)
	sc.mem.put(Object("", "", onlyAddr, sc.a.agent.holder(sc.a.journal, s.Owner, &s.requests[0], 0)), true)
	sc.notify(nil, sc.lease(onlyAddr))
	sc.wantLeasesAfter(time.Second, 0)
}

func TestLateDeleteMeetsReuse(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.barePod(), one)
	sc.inject("delete", loseAnswer, 1)
	sc.del(first)
	sc.wantLeasesAfter(time.Second, 0)
	sc.add(sc.b, sc.barePod(), one)
	sc.wantLeasesAfter(time.Minute, 1)
	if got := sc.injected[injection{"delete", noFault}]; got != 1 {
		t.Errorf("the delete was repeated %d times, want 1", got)
	}
}

func TestDelNeverComes(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	s := sc.add(sc.a, sc.barePod(), one)
	sc.wantReason("")
	sc.pods[s.Pod.Name] = Pod{UID: s.Pod.UID, Finished: true}
	sc.wantReason("has finished")
	sc.deletePod(s.Pod)
	sc.wantLeasesAfter(2*time.Hour, 1)
	sc.wantReason("was deleted; node node0 has not confirmed")
	sc.powerOff(sc.a)
	sc.powerOn(sc.a)
	sc.wantLeasesAfter(time.Second, 0)
}

func TestDelDuringOutage(t *testing.T) {
	sc := newScene(t)
	first := sc.add(sc.a, sc.barePod(), sparse)
	second := sc.add(sc.b, sc.barePod(), sparse)
	sc.a.stopAgent()
	sc.b.partitioned = true
	sc.del(first)
	sc.del(second)
	sc.wantLeasesAfter(10*time.Minute, 2)
	sc.startAgent(sc.a)
	sc.wantLeasesAfter(time.Second, 1)
	sc.reconnect(sc.b)
	sc.wantLeasesAfter(requestTimeout+releaseRetry, 0)
}

func TestScaleDown(t *testing.T) {
	sc := newScene(t)
	for i := range 500 {
		sc.add(sc.nodes[i%10], sc.barePod(), sparse)
	}
	sc.reconnect(sc.a)
	sc.run(time.Minute)
	if held := sc.a.agent.Stats().Held; held != 50 {
		t.Errorf("after a list, a node remembers %d leases, want its own 50", held)
	}
	sc.inject("delete", loseRequest, 1000)
	for len(sc.sandboxes) > 1 {
		sc.del(sc.sandboxes[0])
	}
	sc.wantLeasesAfter(2*time.Minute, 1)
}

func TestPartitionedNode(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	sc.add(sc.a, sc.replica("web-0"), sticky(one))
	sc.a.partitioned = true
	sc.a.Ready = false
	successor := sc.replica("web-0")
	sc.run(2 * nodeGrace)
	sc.wantAddError(ErrInUse, sc.b, successor, sticky(one))
	sc.wantReason("node node0 is not ready")
	sc.powerOff(sc.a)
	sc.a.OutOfService = true
	sc.wantReason("node node0 is out of service")
	sc.run(time.Minute)
	sc.add(sc.b, successor, sticky(one))
}

func TestAbsentNode(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	sc.deletePod(sc.add(sc.a, sc.barePod(), one).Pod)
	remaining := sc.add(sc.a, sc.barePod(), sparse)
	sc.powerOff(sc.a)
	for _, absent := range []bool{true, false, true} { // a return restarts the wait
		sc.a.absent = absent
		sc.wantLeasesAfter(nodeGrace-time.Second, 2)
	}
	sc.wantReason("absent for 10 minutes")
	sc.wantLeasesAfter(2*time.Minute, 1)
	sc.deletePod(remaining.Pod)
	sc.wantLeasesAfter(time.Minute, 0)
}

func TestDelayForDeletedNodeIsConfigurable(t *testing.T) {
	sc := newScene(t)
	sc.deletePod(sc.add(sc.a, sc.barePod(), one).Pod)
	sc.powerOff(sc.a)
	sc.a.absent = true
	c := NewCollector(simStore{w: sc.world}, time.Minute, func(*Lease, Cause) {})
	c.sched = sc
	for _, want := range []int{1, 1, 0} {
		sc.spawn(func() { c.Sweep(t.Context(), []*Lease{sc.lease(onlyAddr)}, sc) })
		sc.wantLeasesAfter(40*time.Second, want)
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
		"imported":    func(sc scene) *sandbox { return sc.importPod(sc.a, onlyAddr) },
		"wiped":       func(sc scene) *sandbox { defer sc.wipe(sc.a); return sc.add(sc.a, sc.barePod(), one) },
		"quarantined": func(sc scene) *sandbox { s := sc.add(sc.a, sc.barePod(), one); s.quarantine(); return s },
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			s := start(sc)
			sc.pods[s.Pod.Name] = Pod{UID: "mirror", StaticUID: s.Pod.UID}
			sc.wantLeasesAfter(10*time.Minute, 1)
			sc.del(s)
			sc.replica(s.Pod.Name) // another pod with that name
			sc.wantLeasesAfter(podGrace-time.Second, 1)
			if got := sc.a.agent.Stats().Waiting; got != 1 {
				t.Errorf("%d addresses are waiting, want 1", got)
			}
			sc.wantLeasesAfter(3*pollInterval, 0)
		})
	}
}

func TestImportedContainerWithRecord(t *testing.T) {
	sc := newScene(t)
	sc.a.agent.cfg.Running = sc.exists
	s := sc.importPod(sc.a, onlyAddr)
	sc.a.records[s.Container] = s
	sc.run(10 * time.Minute)
	sc.wantRequests("a running pod", 0, 0)
	assert.Zero(t, sc.a.agent.Stats().Waiting)

	sc.deletePod(s.Pod)
	sc.wantLeasesAfter(10*time.Minute, 1)
	sc.wantReason("imported from whereabouts")
	sc.del(s)
	sc.wantLeasesAfter(2*pollInterval, 0)
}

func TestNewSandboxReusesImportedAddress(t *testing.T) {
	sc := newScene(t)
	old := sc.importPod(sc.a, onlyAddr)
	sc.run(time.Minute)
	sc.del(old)
	if sc.wait(sc.startAdd(sc.a, sc.barePod(), one)).err == nil {
		t.Error("another pod got the imported address")
	}
	s := sc.add(sc.a, old.Pod, one)
	if held := sc.a.agent.Stats().Held; held != 1 {
		t.Errorf("%d addresses are held, want 1", held)
	}
	sc.del(s)
	sc.wantLeasesAfter(time.Second, 0)
}

func TestWipeBeforeAllocation(t *testing.T) {
	sc := newScene(t)
	s := sc.startAdd(sc.a, sc.barePod(), one)
	sc.wipe(sc.a)
	if sc.wait(s).err == nil {
		t.Error("leased an address without a record")
	}
}

func TestUnreadableRecord(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.barePod(), one)
	sc.del(s)
	sc.deletePod(s.Pod)
	s.unreadable = true
	sc.a.records[s.Record] = s
	sc.wantLeasesAfter(10*time.Minute, 1)
	s.unreadable = false
	sc.wantLeasesAfter(2*pollInterval, 0)
}

func TestAllImportedHoldersOfALeaseAreReleasedTogether(t *testing.T) {
	sc := newScene(t)
	deleted := func(pod string) Holder {
		return Holder{Node: sc.a.name, Pod: Reference{Namespace: "ns", Name: pod, UID: pod}}
	}

	sc.leaseTo(deleted("old"), deleted("new"))

	sc.wantLeasesAfter(podGrace+2*pollInterval, 0)
}

func TestReleaseGivesUpOnALeaseThatNeverStopsChanging(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.barePod(), one)
	sc.refusal = ErrConflict

	sc.stop(s)
	assert.Equal(t, 1, sc.a.agent.Stats().Waiting)

	sc.refusal = nil
	sc.wantLeasesAfter(maxReleaseRetry, 0)
}
