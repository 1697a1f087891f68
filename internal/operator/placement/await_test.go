// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAControllersPodWaitsForItsNADs(t *testing.T) {
	for owner, wantWait := range map[string]bool{"": false, "{kind: ReplicaSet, controller: true}": true} {
		r := newRig(t, nad("fast", "k8s.v1.cni.cncf.io/resourceName: a.io/vf"))

		if got := r.admitOwned(owner, `"misspelt,fast"`, ""); !strings.Contains(got, "limits") {
			t.Errorf("the pod of %q gets %s, want the device of the NAD that exists", owner, got)
		}
		if got := r.waiter.paused("default"); got != wantWait {
			t.Errorf("the pod of %q has waited: %t, want %t", owner, got, wantWait)
		}
	}
}

func TestMissingNADDelaysItsNamespaceOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const never = time.Hour
		var w nadWaiter
		waits := func(namespace string, nadAfter, want time.Duration) {
			t.Helper()
			start := time.Now()
			w.wait(t.Context(), namespace, func() bool { return time.Since(start) < nadAfter })
			if got := time.Since(start); got != want {
				t.Errorf("a pod in %s waits for %s, want %s", namespace, got, want)
			}
		}

		waits("typo", never, nadWait)
		waits("typo", never, 0)
		waits("chart", time.Second, time.Second)

		time.Sleep(nadPause)
		waits("typo", time.Second, time.Second)
	})
}
