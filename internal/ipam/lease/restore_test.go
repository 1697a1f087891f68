// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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
	sc.requests = 0
	sc.run(time.Hour)

	sc.wantRequests("after the first check", 0, 0)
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
	if l := sc.lease(onlyAddr); l == nil || PurposeOf(l, sc.now()) != Foreign || len(sc.conflicts) > 0 {
		t.Errorf("got %+v and the conflicts %v, want a lease for the other host and none", l, sc.conflicts)
	}
}

func TestOnlyAnAddressThatIsInUseOnAWeftNetworkIsRestored(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(*Use)
		state    ipam.TokenState
		restored bool
	}{
		"in use":              {func(*Use) {}, ipam.TokenLive, true},
		"deleted meanwhile":   {func(*Use) {}, ipam.TokenDead, false},
		"no answer yet":       {func(u *Use) { u.Result = ipam.Result{} }, ipam.TokenLive, false},
		"from another plugin": {func(u *Use) { u.Unleased = true }, ipam.TokenLive, false},
	} {
		t.Run(name, func(t *testing.T) {
			u := useOf("pod", one)
			tt.change(&u)
			created := false
			cfg := configOf(faultyStore{NewMemory(), "create", func(context.Context) error { created = true; return nil }})
			cfg.InUse = func() ([]Use, error) { return []Use{u}, nil }
			cfg.Check = func(Holder, netip.Addr) (ipam.TokenState, error) { return tt.state, nil }

			require.NoError(t, New(cfg).Resync(t.Context()))

			assert.Equal(t, tt.restored, created)
		})
	}
}

func TestRecordedAddressWithoutALeaseIsNotPickedInItsSpace(t *testing.T) {
	for name, tt := range map[string]struct {
		recorded    ipam.Request
		otherPlugin bool
		want        string
	}{
		"this network, from its former plugin": {pair, true, "10.0.0.2"},
		"another network of the space":         {onNetwork(pair, "other", ""), false, "10.0.0.2"},
		"another space":                        {onNetwork(pair, "other", "red"), false, "10.0.0.1"},
		"another plugin's network":             {onNetwork(pair, "other", ""), true, "10.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			u := useOf("running", tt.recorded)
			u.Unleased = tt.otherPlugin
			cfg := configOf(NewMemory())
			cfg.InUse = func() ([]Use, error) { return []Use{u}, nil }

			got, err := allocate(t.Context(), New(cfg), "new", lowest(pair))

			require.NoError(t, err)
			assert.Equal(t, tt.want, got)
		})
	}
}

func TestFailedReadIsNotTakenForALostLease(t *testing.T) {
	a := New(configOf(failing(NewMemory(), "get", errNoAnswer)))
	_, err := allocate(t.Context(), a, "first", one)
	require.NoError(t, err)

	_, err = allocate(t.Context(), a, "second", asking(one, onlyAddr))

	assert.ErrorIs(t, err, errNoAnswer)
}

func TestVerifySucceedsOnlyIfTheInterfaceEndsUpWithItsLease(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(scene, *Use)
		want   error
		writes int
	}{
		"intact": {change: func(scene, *Use) {}},
		"lost":   {change: func(sc scene, _ *Use) { clear(sc.mem.leases) }, writes: 1},
		"reserved for the pod's claim": {writes: 1, change: func(sc scene, _ *Use) {
			sc.applyClaim(listing("web-0.net1", "net", "10.0.0.1/24"))
			sc.mem.put(keptBy("web-0.net1"), true)
		}},
		"held by another node":      {change: func(sc scene, _ *Use) { sc.lease(onlyAddr).Spec.Holders[0].Node = "clone" }, want: ErrInUse},
		"record without an address": {change: func(_ scene, u *Use) { u.Result = ipam.Result{} }, want: ErrInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.add(sc.a, sc.replica("web-0"), one)
			sc.count("create")
			u := sc.uses(sc.a)[0]
			tt.change(sc, &u)

			err := sc.call(func(ctx context.Context) error { return sc.a.agent.Verify(ctx, u) })

			assert.ErrorIs(t, err, tt.want)
			assert.Equal(t, tt.writes, sc.count("create")+sc.count("update"), "writes")
		})
	}
}

func TestLostLeaseReturnsToTheClaimThatKeptIt(t *testing.T) {
	const own, other = "10.0.0.1/24", "10.0.0.2/24"

	for name, tt := range map[string]struct {
		request ipam.Request
		claims  []Claim
		want    string
	}{
		"interfaces swapped":        {sticky(pair), []Claim{listing("web-0.net1", "net", other), listing("web-0.net2", "net", own)}, "web-0.net2"},
		"swapped and renamed":       {sticky(pair), []Claim{listing("web-0.net1", "old", other), listing("web-0.net2", "old", own)}, "web-0.net2"},
		"one address in two spaces": {sticky(pair), []Claim{listing("web-0.net1", "red", own), listing("web-0.net2", "net", own)}, "web-0.net2"},
		"referenced and renamed":    {withClaim(pair, "fixed"), []Claim{listing("fixed", "old", own)}, "fixed"},
		"claim of another pod":      {sticky(pair), []Claim{listing("web-0.x-1.net1", "red", own)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			store := newClaimMemory()
			for _, c := range tt.claims {
				store.claims["ns/"+c.Name] = c
			}

			require.NoError(t, New(configOf(store)).Verify(t.Context(), useOf("web-0", tt.request)))

			l, err := store.Get(t.Context(), Name("", onlyAddr))
			require.NoError(t, err)
			assert.Equal(t, tt.want, cmp.Or(l.Spec.Claim, &Reference{}).Name)
		})
	}
}
