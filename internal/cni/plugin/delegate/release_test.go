// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate_test

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/test/binaries"
)

// newChain returns a fixture whose plugins have the names of real ones. The first has the IPAM plugin.
func newChain(t *testing.T, first, ipam, second, more string) *fixture {
	t.Helper()
	f := newFixture(t, "1.0.0", fmt.Sprintf(`"type":%q%s`, first, more), fmt.Sprintf(`"type":%q`, second))
	f.call.Path = binaries.Delegate(t, first, ipam, second)
	f.call.Network.Plugins[0].IPAM = ipam
	return f
}

func TestDelIsRetriedIfWhereaboutsHasGivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		plugin, ipam string
		slow         string // the plugin that takes a minute
		netnsGone    bool
		wantRetry    bool
	}{
		"whereabouts gives up":             {plugin: "macvlan", ipam: "whereabouts", slow: "macvlan", wantRetry: true},
		"whereabouts answers":              {plugin: "macvlan", ipam: "whereabouts"},
		"a chained plugin is slow":         {plugin: "macvlan", ipam: "whereabouts", slow: "tuning"},
		"another IPAM plugin is slow":      {plugin: "macvlan", ipam: "host-local", slow: "macvlan"},
		"the DEL has returned a device":    {plugin: "host-device", ipam: "whereabouts", slow: "host-device"},
		"the kernel has returned a device": {plugin: "host-device", ipam: "whereabouts", slow: "host-device", netnsGone: true, wantRetry: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newChain(t, c.plugin, c.ipam, "tuning", "")
			if c.netnsGone {
				f.call.Netns = ""
			}
			r := runner(io.Discard)
			r.SetClock(func() (now time.Time) {
				if slices.Contains(f.order(), c.slow+" DEL") {
					return now.Add(time.Minute)
				}
				return now
			})

			err := r.Del(t.Context(), f.call)

			if (err != nil) != c.wantRetry {
				t.Fatalf("Del = %v, want an error: %t", err, c.wantRetry)
			}
			if err != nil && chainError(t, err).Code != uint(cnierr.TryLater) {
				t.Errorf("got the code %d, want %d", chainError(t, err).Code, cnierr.TryLater)
			}
		})
	}
}

func TestOnlySBRIsSkippedWithoutANamespace(t *testing.T) {
	f := newChain(t, "macvlan", "dhcp", "sbr", `,"fail":{"DEL":{"code":999,"msg":"no such file or directory"}}`)

	for _, f.call.Netns = range []string{"/run/netns/x", ""} {
		if err := runner(io.Discard).Del(t.Context(), f.call); err == nil {
			t.Errorf("with the namespace %q, Del succeeds, want the IPAM plugin's error", f.call.Netns)
		}
	}

	f.wantOrder("sbr DEL", "macvlan DEL", "macvlan DEL")
}
