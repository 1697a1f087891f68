// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkhealth

import (
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/node/recordwatch"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/kernel"
)

// newMonitor returns a function that checks one pod at successive times and returns its events.
func newMonitor(base recordwatch.Base) func(...kernel.Link) string {
	pod := &recordwatch.Sandbox{
		Sandbox: &record.Sandbox{Attachments: []record.Attachment{{Attachment: plan.Attachment{Network: "ns/lan", IfName: "net1"}}}},
		PodName: "web", PodUID: "u", Bases: []recordwatch.Base{base},
	}
	var events []string
	m := &Monitor{
		Sandboxes: func() []*recordwatch.Sandbox { return []*recordwatch.Sandbox{pod} },
		Emit:      func(_ planner.PodRef, e planner.Event) { events = append(events, e.Reason+" "+e.Message) },
	}
	var now time.Time
	return func(links ...kernel.Link) string {
		events, now = nil, now.Add(interval)
		m.check(links, now)
		return strings.Join(events, "\n")
	}
}

// The lab's TestDiagnosis produces these states on a real kernel.
func TestFaultsOfMastersAndBridges(t *testing.T) {
	master, bridged := recordwatch.Base{Name: "eth1"}, recordwatch.Base{Veth: true, Bridge: "br0"}
	bridge := kernel.Link{Name: "br0", Kind: "bridge", Up: true, Running: true}
	podPort := kernel.Link{Name: "veth0a1b2c3d", Kind: "veth", Master: "br0", Up: true, Running: true}
	for name, c := range map[string]struct {
		base  recordwatch.Base
		links []kernel.Link
		want  string
	}{
		"working master": {base: master, links: []kernel.Link{{Name: "eth1", Up: true, Running: true}}},
		"missing master": {base: master},
		"master down":    {base: master, links: []kernel.Link{{Name: "eno1", AltNames: []string{"eth1"}}}, want: "ip link set eno1 up"},
		"renamed master": {base: recordwatch.Base{Name: "eth1", Index: 3}, links: []kernel.Link{{Name: "x", Index: 3, Up: true}}, want: "x has no carrier"},
		"bridge down":    {base: bridged, links: []kernel.Link{{Name: "br0", Kind: "bridge"}}, want: "br0 is down"},
		"no uplink":      {base: bridged, links: []kernel.Link{bridge, podPort}},
		"uplink down":    {base: bridged, links: []kernel.Link{bridge, podPort, {Name: "eth1", Master: "br0"}}, want: "ip link set eth1 up"},
		"one of two uplinks": {
			base: bridged, links: []kernel.Link{bridge, {Name: "eth1", Master: "br0"}, {Name: "veth-up", Kind: "veth", Master: "br0", Up: true, Running: true}},
		},
	} {
		if got := newMonitor(c.base)(c.links...); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got the events %q, want %q", name, got, c.want)
		}
	}
}

func TestAFaultRepeatsUntilItsEndIsReported(t *testing.T) {
	check := newMonitor(recordwatch.Base{Name: "eth1"})
	down, up := kernel.Link{Name: "eth1"}, kernel.Link{Name: "eth1", Up: true, Running: true}
	first := check(down)
	if got := check(down); got != first {
		t.Errorf("while the link is down: got %q, want %q again", got, first)
	}
	if got := check(); got != "" {
		t.Errorf("while the link is missing: got %q, want no event", got)
	}
	if got := check(up); !strings.HasPrefix(got, planner.ReasonLinkUp) {
		t.Errorf("when the link is back: got %q, want %s", got, planner.ReasonLinkUp)
	}
	if got := check(up); got != "" {
		t.Errorf("afterwards: got %q, want no event", got)
	}
	if got := check(down); got == first || !strings.HasPrefix(got, planner.ReasonLinkDown) {
		t.Errorf("at the next fault: got %q, want a %s that the recorder does not drop as a repeat", got, planner.ReasonLinkDown)
	}
}
