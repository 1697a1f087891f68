// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"net/http"
	"testing"
	"time"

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
