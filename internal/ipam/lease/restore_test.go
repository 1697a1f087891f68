// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"errors"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam"
)

// leaseTo replaces the lease of onlyAddr, as a restore of older leases does.
func (sc scene) leaseTo(holders ...Holder) {
	before := sc.lease(onlyAddr)
	sc.notify(before, sc.mem.put(Object("", one.Network, onlyAddr, holders...), true))
}

func TestLostLease(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	sc.add(sc.a, sc.launcher("vmi"), withClaim(one, "vm"))
	sc.deleteLeases()
	sc.wantLeasesAfter(time.Second, 1)
	if sc.lease(onlyAddr).Spec.Claim == nil || len(sc.conflicts) > 0 {
		t.Errorf("recreated %+v with conflicts %v; want the claim and no conflict", sc.lease(onlyAddr).Spec, sc.conflicts)
	}

	clear(sc.mem.leases) // without an event, as by a restore of etcd
	sc.reconnect(sc.a)
	sc.wantLeasesAfter(2*time.Second, 1)
}

func TestLeaseLostBeforeItsAnswerArrives(t *testing.T) {
	sc := newScene(t)
	sc.inject("create", delayAnswer, 1)
	s := sc.startAdd(sc.a, sc.barePod(), one)
	sc.wantLeasesAfter(latency, 1)
	sc.deleteLeases()
	sc.wait(s)
	if errors.Is(sc.violation, errUnsafe) {
		sc.violation = nil // the pod starts without its lease
	}
	sc.wantLeasesAfter(time.Second, 1)
}

func TestConflictIsRetriedAndReportedHourly(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.barePod(), one)
	sc.leaseTo(Holder{Node: "other", Token: "t"})
	sc.run(time.Minute)
	if len(sc.conflicts) != 1 || !errors.Is(sc.conflicts[0], ErrInUse) || sc.a.agent.Stats().Conflicts != 1 {
		t.Errorf("conflicts %v, want one ErrInUse", sc.conflicts)
	}
	sc.requests = 0
	sc.run(time.Hour + 2*time.Minute)
	sc.wantRequests("an hour of conflict", 60, 260)
	if len(sc.conflicts) != 2 {
		t.Errorf("%d reports after an hour, want 2", len(sc.conflicts))
	}
	clear(sc.mem.leases) // the other node releases it, which this node's watch does not show
	sc.wantLeasesAfter(time.Minute, 1)
}

func TestStaleLeaseCausesNoConflict(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	old := sc.add(sc.b, sc.barePod(), one)
	stale := sc.lease(onlyAddr).Spec.Holders
	sc.stop(old)
	s := sc.add(sc.a, sc.barePod(), one)
	sc.sandboxes[0].addrs = nil // unprotected for a moment
	for _, l := range []*Lease{Object("", one.Network, onlyAddr, stale...), Object("", one.Network, onlyAddr)} {
		if len(l.Spec.Holders) == 0 {
			l.Spec.Claim = &Reference{Namespace: "ns", Name: "deleted"}
		}
		sc.notify(sc.lease(onlyAddr), sc.mem.put(l, true))
		sc.run(3 * time.Minute)
		if len(sc.held(s, onlyAddr)) != 1 || len(sc.conflicts) > 0 {
			t.Errorf("got %+v and the conflicts %v, want the running pod's lease and none", sc.lease(onlyAddr), sc.conflicts)
		}
	}
}

func TestLeaseUnderFormerNodeNameIsNoConflict(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.barePod(), one)
	h := sc.lease(onlyAddr).Spec.Holders[0]
	h.Node = "former"
	sc.leaseTo(h)
	sc.run(time.Minute)
	if len(sc.conflicts) > 0 {
		t.Errorf("conflicts %v, want none", sc.conflicts)
	}
}

// decline reports that another host has the sandbox's first address. Its record still has the address.
func (sc scene) decline(s *sandbox) (err error) {
	addr := s.addrs[0]
	s.addrs = nil
	sc.spawn(func() {
		err = s.node.agent.Decline(sc.t.Context(), &s.requests[0], []ipam.Conflict{{Address: addr, MAC: "02:00:00:00:00:01"}})
	})
	sc.run(time.Second)
	return err
}

func TestDeclinedLeaseIsNotRestored(t *testing.T) {
	sc := newScene(t)
	s := sc.add(sc.a, sc.barePod(), one)
	if err := sc.decline(s); err != nil {
		t.Fatal(err)
	}
	sc.a.stopAgent()
	sc.startAgent(sc.a)
	sc.run(time.Minute)
	sc.stop(s)
	if l := sc.lease(onlyAddr); l == nil || !foreign(l, sc.now()) || len(sc.conflicts) > 0 {
		t.Errorf("got %+v and the conflicts %v, want a lease for the other host and none", l, sc.conflicts)
	}
}
