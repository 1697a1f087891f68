// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// retryLater reports whether res is CNI error 11 for an unwritten status, with the given cause.
func retryLater(res protocol.Response, cause string) bool {
	return !res.Done && res.Error != nil && res.Error.Code == uint(cnierr.TryLater) &&
		strings.Contains(res.Error.Msg, "network-status") && strings.Contains(res.Error.Msg, cause)
}

// Only a pod with secondary networks fails when its status cannot be written.
func TestStatusBeforeStart(t *testing.T) {
	for name, c := range map[string]struct {
		networks      int
		err           error
		timeout, wait time.Duration
	}{
		"secondary":                {2, errAPI, 15 * time.Second, 15 * time.Second},
		"secondary, short timeout": {2, errAPI, time.Second, DefaultStatusTimeout},
		"secondary, zero timeout":  {2, errAPI, 0, DefaultStatusTimeout},
		"secondary, forbidden":     {2, ErrForbidden, 5 * time.Second, 0},
		"plain":                    {1, errAPI, 5 * time.Second, optionalWait},
		"plain, zero timeout":      {1, errAPI, 0, 0},
		"plain, forbidden":         {1, ErrForbidden, 5 * time.Second, 0},
	} {
		bubble(t, func(r *rig) {
			r.opts.StatusTimeout = c.timeout
			r.switchTo(func() { r.fault = func(string) error { return c.err } })
			r.pod("a")
			s := sandbox("c1", "a", "uid-a", "10.0.0.2/24")
			s.Attachments = s.Attachments[:c.networks]
			r.put(s)
			synctest.Wait()

			start := time.Now()
			res := r.Report(r.t.Context(), reportOf(s))

			assert.Equal(t, c.networks == 1, res.Done, name)
			if !res.Done {
				assert.True(t, retryLater(res, c.err.Error()), name)
			}
			assert.Equal(t, c.wait, time.Since(start), name)
			synctest.Wait()
			assert.Empty(t, r.events, name)
		})
	}
}

// Each interface is announced once, including hot-plugged ones, and not again after a restart.
func TestAddedInterfaceEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &replacement{rig: newRig(t)}
		r.pod("a")
		r.put(finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24")))
		r.startAgent()
		r.replace()
		r.put(finished(sandbox("c1", "a", "uid-a", "10.0.0.2/24", "default/netb")))
		r.advance(time.Hour)
		r.stopAgent()
		if d := cmp.Diff([]planner.Event{
			{Reason: "AddedInterface", Message: "Add eth0 [10.0.0.2/24] from defnet", Detail: cause.Detail{Network: "defnet", Interface: "eth0"}},
			{Reason: "AddedInterface", Message: "Add eth1 [10.0.0.2/24] from default/neta", Detail: cause.Detail{Network: "default/neta", Interface: "eth1"}},
			{Reason: "AddedInterface", Message: "Add eth2 [10.0.0.2/24] from default/netb", Detail: cause.Detail{Network: "default/netb", Interface: "eth2"}},
		}, r.events); d != "" {
			t.Error(d)
		}
	})
}
