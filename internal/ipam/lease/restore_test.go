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
	w := newScene(t)
	w.newClaim("vm")
	w.add(w.a, w.launcher("vmi"), withClaim(one, "vm"))
	w.deleteLeases()
	w.leasesAfter(time.Second, 1)
	if w.lease(onlyAddr).Spec.Claim == nil || len(w.conflicts) > 0 {
		t.Errorf("recreated %+v with conflicts %v; want the claim and no conflict", w.lease(onlyAddr).Spec, w.conflicts)
	}

	clear(w.mem.leases) // without an event, as by a restore of etcd
	w.reconnect(w.a)
	w.leasesAfter(2*time.Second, 1)
}

func TestLeaseLostBeforeItsAnswerArrives(t *testing.T) {
	w := newScene(t)
	w.inject("create", delayAnswer, 1)
	s := w.startAdd(w.a, w.barePod(), one)
	w.leasesAfter(latency, 1)
	w.deleteLeases()
	w.wait(s)
	if errors.Is(w.violation, errUnsafe) {
		w.violation = nil // the pod starts without its lease
	}
	w.leasesAfter(time.Second, 1)
}

func TestConflictIsRetriedAndReportedHourly(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.barePod(), one)
	w.leaseTo(Holder{Node: "other", Token: "t"})
	w.run(time.Minute)
	if len(w.conflicts) != 1 || !errors.Is(w.conflicts[0], ErrInUse) || w.a.agent.Stats().Conflicts != 1 {
		t.Errorf("conflicts %v, want one ErrInUse", w.conflicts)
	}
	w.requests = 0
	w.run(time.Hour + 2*time.Minute)
	w.sent("an hour of conflict", 60, 260)
	if len(w.conflicts) != 2 {
		t.Errorf("%d reports after an hour, want 2", len(w.conflicts))
	}
	clear(w.mem.leases) // the other node releases it, which this node's watch does not show
	w.leasesAfter(time.Minute, 1)
}

func TestStaleLeaseCausesNoConflict(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	old := w.add(w.b, w.barePod(), one)
	stale := w.lease(onlyAddr).Spec.Holders
	w.stop(old)
	s := w.add(w.a, w.barePod(), one)
	w.sandboxes[0].addrs = nil // unprotected for a moment
	for _, l := range []*Lease{Object("", one.Network, onlyAddr, stale...), Object("", one.Network, onlyAddr)} {
		if len(l.Spec.Holders) == 0 {
			l.Spec.Claim = &Reference{Namespace: "ns", Name: "deleted"}
		}
		w.notify(w.lease(onlyAddr), w.mem.put(l, true))
		w.run(3 * time.Minute)
		if len(w.held(s, onlyAddr)) != 1 || len(w.conflicts) > 0 {
			t.Errorf("got %+v and the conflicts %v, want the running pod's lease and none", w.lease(onlyAddr), w.conflicts)
		}
	}
}

func TestLeaseUnderFormerNodeNameIsNoConflict(t *testing.T) {
	w := newScene(t)
	w.add(w.a, w.barePod(), one)
	h := w.lease(onlyAddr).Spec.Holders[0]
	h.Node = "former"
	w.leaseTo(h)
	w.run(time.Minute)
	if len(w.conflicts) > 0 {
		t.Errorf("conflicts %v, want none", w.conflicts)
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
	w := newScene(t)
	s := w.add(w.a, w.barePod(), one)
	if err := w.decline(s); err != nil {
		t.Fatal(err)
	}
	w.a.stopAgent()
	w.startAgent(w.a)
	w.run(time.Minute)
	w.stop(s)
	if l := w.lease(onlyAddr); l == nil || !foreign(l, w.now()) || len(w.conflicts) > 0 {
		t.Errorf("got %+v and the conflicts %v, want a lease for the other host and none", l, w.conflicts)
	}
}
