// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
)

// The checkpoint of every release names a static pod by its mirror pod's UID.
func TestStaticPodKeepsItsStatusAcrossARestart(t *testing.T) {
	static := func(id string) *recordwatch.Sandbox {
		s := sandbox(id, "a", "static-uid-a", "10.0.0.2/24")
		s.Body.Plan.PodUID = "uid-a"
		return finished(s)
	}

	for name, replaced := range map[string]bool{"the sandbox stays": false, "the sandbox is replaced": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				var kept []PodEntries
				r.checkpoint = &Checkpoint{Load: func() []PodEntries { return kept }, Save: func(all []PodEntries) { kept = all }}
				r.restart()

				stop := r.run()
				r.pod("a")
				first := static("c1")
				r.put(first)
				r.advance(time.Minute)
				stop()
				if len(kept) != 1 || kept[0].UID != "uid-a" {
					t.Fatalf("the checkpoint is %+v, want the mirror pod's UID", kept)
				}

				if replaced {
					r.drop(first)
				}
				r.restart()
				defer r.run()()
				if replaced {
					r.advance(withdrawDelay / 2)
					r.put(static("c2"))
				}
				r.advance(2 * withdrawDelay)

				r.want("a", 1, statusOf(first, "10.0.0.2")...)
			})
		})
	}
}
