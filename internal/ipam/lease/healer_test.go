// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/kube/rest"
)

func refusal(code int) error { return &rest.Error{Status: &rest.Status{Code: code}} }

func (sc scene) addPods(n int) {
	for range n {
		sc.add(sc.a, sc.barePod(), sparse)
	}
	sc.run(time.Minute)
	sc.requests = 0
}

// unprotected lets the pods run without leases, which the invariants would report.
func (sc scene) unprotected() {
	for _, s := range sc.sandboxes {
		s.foreign = true
	}
}

// While a CRD is being deleted, the API server deletes its objects one by one and refuses creates.
func TestHealerBacksOffAndStillHeals(t *testing.T) {
	for name, tt := range map[string]struct {
		code, most int
		recover    func(scene)
		within     time.Duration
	}{
		"refused, until the watch lists again": {http.StatusForbidden, 20, func(sc scene) { sc.reconnect(sc.a) }, time.Second},
		"refused, without an event":            {http.StatusForbidden, 20, func(scene) {}, maxHealPause},
		"no CRD":                               {http.StatusNotFound, 20, func(sc scene) { sc.reconnect(sc.a) }, time.Second},
		"overloaded":                           {http.StatusTooManyRequests, 90, func(scene) {}, maxHealPause},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.addPods(100)
			sc.unprotected()

			sc.refusal = refusal(tt.code)
			leases, _ := sc.mem.List(t.Context(), "")
			for _, l := range leases {
				delete(sc.mem.leases, l.Name)
				sc.notify(l, nil)
				sc.run(3 * time.Second)
			}
			sc.wantRequests("five minutes", 2, tt.most)

			sc.refusal = nil
			tt.recover(sc)
			sc.wantLeasesAfter(tt.within, 100)
		})
	}
}

func TestStartAndReconnectUseTheListOfTheWatch(t *testing.T) {
	sc := newScene(t)
	sc.addPods(10)
	sc.a.stopAgent()
	sc.a.partitioned = true
	sc.startAgent(sc.a)
	sc.run(time.Hour)
	sc.wantRequests("before the watch has started", 0, 0)
	for range 2 {
		sc.reconnect(sc.a)
		sc.run(time.Hour)
	}
	sc.wantRequests("a start and a reconnect", 0, 0)
	if held := sc.a.agent.Stats().Held; held != 10 {
		t.Errorf("the node knows %d leases, want 10", held)
	}
}

func TestReleasesBackOff(t *testing.T) {
	sc := newScene(t)
	sc.addPods(1)
	sc.refusal = refusal(http.StatusServiceUnavailable)
	sc.del(sc.sandboxes[0])
	sc.wantLeasesAfter(10*time.Minute, 1)
	sc.wantRequests("ten minutes", 2, 32)
	sc.refusal = nil
	sc.wantLeasesAfter(maxReleaseRetry, 0)
}

func TestLastingProblemOfOnePodDoesNotDelayTheRepairOfAnother(t *testing.T) {
	for name, problem := range map[string]func(scene){
		"conflict": func(sc scene) {
			sc.add(sc.a, sc.barePod(), one)
			sc.leaseTo(Holder{Node: "other", Token: "t"})
		},
		"invalid record": func(sc scene) {
			s := sc.add(sc.a, sc.barePod(), one)
			s.requests[0].Ranges = nil
			sc.deleteLeases()
		},
		"claim of an earlier VM": func(sc scene) {
			sc.extensionsClaim("vm.lan")
			sc.add(sc.a, sc.vmPod("recreated/1"), guest(sparse, lan))
			sc.turnStickyOn()
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			addr := sc.add(sc.a, sc.barePod(), sparse).addrs[0]
			problem(sc)
			sc.run(10 * time.Minute)

			lost := sc.lease(addr)
			delete(sc.mem.leases, lost.Name)
			sc.notify(lost, nil)
			sc.run(time.Second)

			assert.NotNil(t, sc.lease(addr))
		})
	}
}

func TestRestartSendsNoRequestForHealthyWorkloads(t *testing.T) {
	sc := newScene(t)
	sc.turnStickyOn()
	sc.add(sc.a, sc.barePod(), sticky(sparse))
	sc.add(sc.a, sc.replica("web-0"), sticky(sparse))
	sc.add(sc.a, sc.vmPod("vm/1"), guest(sticky(sparse), lan), guest(onNetwork(one, "plain", ""), wan))
	sc.requests = 0

	sc.restartAgent(sc.a)

	sc.wantRequests("a restart", 0, 0)
}

func TestHolderReturnsToALeaseThatItsNodeStillHolds(t *testing.T) {
	for name, show := range map[string]func(scene, *Lease){
		"the watch shows the loss": func(sc scene, l *Lease) { sc.notify(l, l) },
		"a list shows the loss":    func(sc scene, _ *Lease) { sc.reconnect(sc.a) },
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			r := outside(request(), onlyAddr)
			sc.add(sc.a, sc.deployed("web"), r)
			backup := sc.lease(onlyAddr)
			sc.add(sc.a, sc.deployed("web"), r)
			sc.run(time.Minute)

			show(sc, sc.mem.put(backup, false))
			sc.run(time.Second)

			assert.Len(t, sc.lease(onlyAddr).Spec.Holders, 2)
		})
	}
}

func TestLeaseInTheFormerSpaceDoesNotHideTheLossOfTheCurrentOne(t *testing.T) {
	sc := newScene(t)
	sc.add(sc.a, sc.barePod(), one)
	sc.rename("red")
	sc.settle()

	delete(sc.mem.leases, Name("red", onlyAddr))
	sc.reconnect(sc.a)

	sc.wantLeasesAfter(time.Second, 2)
}

func TestOtherPodsDoNotShortenTheBackoffOfARelease(t *testing.T) {
	sc := newScene(t)
	sc.addPods(2)
	stopped, running := sc.sandboxes[0], sc.sandboxes[1]
	sc.refusal = refusal(http.StatusServiceUnavailable)
	sc.del(stopped)

	for range 60 {
		sc.a.changed(running.Record)
		sc.run(time.Second)
	}

	sc.wantRequests("a minute", 2, 7)
	assert.Equal(t, 1, sc.a.agent.Stats().Waiting)
}
