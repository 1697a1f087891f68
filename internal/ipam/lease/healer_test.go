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
		"refused, until the watch lists again": {http.StatusForbidden, 20, func(w scene) { w.reconnect(w.a) }, time.Second},
		"refused, without an event":            {http.StatusForbidden, 20, func(scene) {}, maxHealPause},
		"no CRD":                               {http.StatusNotFound, 20, func(w scene) { w.reconnect(w.a) }, time.Second},
		"overloaded":                           {http.StatusTooManyRequests, 90, func(scene) {}, maxHealPause},
	} {
		t.Run(name, func(t *testing.T) {
			w := newScene(t)
			w.addPods(100)
			w.unprotected()
			w.refusal = refusal(tt.code)
			leases, _ := w.mem.List(t.Context(), "")
			for _, l := range leases {
				delete(w.mem.leases, l.Name)
				w.notify(l, nil)
				w.run(3 * time.Second)
			}
			w.sent("five minutes", 2, tt.most)
			w.refusal = nil
			tt.recover(w)
			w.leasesAfter(tt.within, 100)
		})
	}
}

func TestStartAndReconnectUseTheListOfTheWatch(t *testing.T) {
	w := newScene(t)
	w.addPods(10)
	w.a.stopAgent()
	w.a.partitioned = true
	w.startAgent(w.a)
	w.run(time.Hour)
	w.sent("before the watch has started", 0, 0)
	for range 2 {
		w.reconnect(w.a)
		w.run(time.Hour)
	}
	w.sent("a start and a reconnect", 0, 0)
	if held := w.a.agent.Stats().Held; held != 10 {
		t.Errorf("the node knows %d leases, want 10", held)
	}
}

func TestReleasesBackOff(t *testing.T) {
	w := newScene(t)
	w.addPods(1)
	w.refusal = refusal(http.StatusServiceUnavailable)
	w.del(w.sandboxes[0])
	w.leasesAfter(10*time.Minute, 1)
	w.sent("ten minutes", 2, 32)
	w.refusal = nil
	w.leasesAfter(maxReleaseRetry, 0)
}
