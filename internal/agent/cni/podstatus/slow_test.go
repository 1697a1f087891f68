// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// reportADD reports a sandbox of the pod with so many networks, under weft-cni's default deadline.
func (r *rig) reportADD(container, pod string, networks int) protocol.Response {
	ctx, cancel := context.WithTimeout(r.t.Context(), netconf.DefaultTimeout)
	defer cancel()
	s := sandbox(container, pod, "uid-"+pod, "10.0.0.2/24")
	s.Attachments = s.Attachments[:networks]
	r.put(s)
	return r.Report(ctx, reportOf(s))
}

func TestSlowAPIServerRollsNoPodBack(t *testing.T) {
	for _, c := range []struct {
		pods  int
		write time.Duration
	}{{72, 2 * time.Second}, {250, 14 * time.Second}, {1, 3 * 14 * time.Second}} { // a conflict takes three requests
		bubble(t, func(r *rig) {
			r.switchTo(func() { r.slow = c.write })
			var adds sync.WaitGroup
			for i := range c.pods {
				name := fmt.Sprint("p", i)
				r.pod(name)
				adds.Go(func() {
					if res := r.reportADD(name, name, 2); !res.Done || r.annotation(name) == "" {
						t.Errorf("%+v: pod %s got %+v, want it to start with its status", c, name, res.Error)
					}
				})
			}
			adds.Wait()
		})
	}
}

func TestSilentAPIServerFailsOnlyPodsWithNetworks(t *testing.T) {
	bubble(t, func(r *rig) {
		r.switchTo(func() { r.slow = time.Hour })
		r.pod("plain")
		r.pod("a")
		start := time.Now()
		if res := r.reportADD("c1", "plain", 1); !res.Done || time.Since(start) > optionalWait {
			t.Errorf("the plain pod got %+v after %v", res.Error, time.Since(start))
		}
		if res := r.reportADD("c2", "a", 2); !retryLater(res, "cni.statusTimeout") {
			t.Errorf("got %+v, want code 11", res.Error)
		}
	})
}

func TestEarlierFailureDoesNotEndASlowWrite(t *testing.T) {
	bubble(t, func(r *rig) {
		r.pod("a")
		r.switchTo(func() { r.fault = func(string) error { return errAPI } })
		if r.reportADD("c1", "a", 2).Done {
			t.Error("the pod started without its status")
		}
		r.switchTo(func() { r.fault, r.slow = nil, 12*time.Second })
		if res := r.reportADD("c2", "a", 2); !res.Done {
			t.Errorf("the second ADD got %+v", res.Error)
		}
	})
}

func TestADDWaitsForALaggingWatchButNotForADeletedPod(t *testing.T) {
	bubble(t, func(r *rig) {
		r.lag(true)
		r.pod("a")
		time.AfterFunc(35*time.Second, func() { r.lag(false) })
		if res := r.reportADD("c1", "a", 2); !res.Done || r.annotation("a") == "" {
			t.Errorf("got %+v, want the pod to start with its status", res.Error)
		}
		start := time.Now()
		if res := r.reportADD("c2", "deleted", 2); res.Done || time.Since(start) != DefaultStatusTimeout {
			t.Errorf("a deleted pod got %+v after %v", res.Error, time.Since(start))
		}
	})
}
