// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/planner/plannertest"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// newRouted returns a pod with IPv4 and IPv6 default routes on eth0, and an agent with the networks b2
// and b3, which define no routes.
func newRouted(t *testing.T, asked string) (*realFixture, *plannertest.Agent) {
	t.Helper()
	f := newReal(t)
	socket := filepath.Join(f.dir, "agent.sock")
	a := plannertest.Listen(t, socket)
	a.Ask(asked)
	for i, name := range []string{"b2", "b3"} {
		conf := f.bridge(name, "br"+name, fmt.Sprintf("10.%d.0.0/24", i+2), fmt.Sprintf("fd0%d::/64", i+2))
		delete(conf["ipam"].(map[string]any), "routes")
		a.Network(name, f.json(conf))
	}
	f.conf["agentSocket"] = socket
	delete(f.conf, "manifests")
	f.ok("ADD")
	return f, a
}

// hotPlug applies a new annotation and checks the number of failed attachments.
func (f *realFixture) hotPlug(a *plannertest.Agent, asked string, failed int) {
	f.t.Helper()
	a.Ask(asked)
	if res := f.wantOutcome(f.applyCommand(apply.Plug), apply.Done); len(res.Failed) != failed {
		f.t.Fatalf("networks %s: got %+v, want %d failures", asked, res, failed)
	}
}

// wantDefaults checks the default routes in the kernel and in network-status.
func (f *realFixture) wantDefaults(v4, v6 string) {
	f.t.Helper()
	f.wantDefault(kernel.IPv4, v4)
	f.wantDefault(kernel.IPv6, v6)

	s, err := record.Decode(f.journaled(), journal.BootID())
	if err != nil {
		f.t.Fatal(err)
	}
	got := map[bool][]string{}
	for i := range s.Attachments {
		a := &s.Attachments[i]
		if !a.Present(s.Body.Plugged) {
			continue
		}
		res, err := results.Parse(a.Result, a.Conf.CNIVersion)
		if err != nil {
			f.t.Fatal(err)
		}
		for _, e := range netstatus.Entries(a.Attachment, res, nil) {
			for _, gw := range e.Gateway {
				is6 := strings.Contains(gw, ":")
				if len(e.IPs) > 0 { // the entry of the pod's side
					got[is6] = append(got[is6], gw+" "+a.IfName)
				}
			}
		}
	}

	if four, six := strings.Join(got[false], ","), strings.Join(got[true], ","); four != v4 || six != v6 {
		f.t.Errorf("results list %q and %q, want %q and %q", four, six, v4, v6)
	}
	if f.ok("CHECK"); f.t.Failed() {
		f.t.FailNow()
	}
}

const (
	eth4, eth6   = "10.1.0.1 eth0", "fd01::1 eth0"
	asks2        = `[{"name":"b2","interface":"two","default-route":["10.2.0.1"]}]`
	asks2both    = `[{"name":"b2","interface":"two","default-route":["10.2.0.1","fd02::1"]}]`
	asks3        = `[{"name":"b3","interface":"three","default-route":["10.3.0.1"]}]`
	asks2then3   = `[{"name":"b2","interface":"two"},{"name":"b3","interface":"three","default-route":["10.3.0.1"]}]`
	asks2bad6    = `[{"name":"b2","interface":"two","default-route":["10.2.0.1","fd99::1"]}]`
	asks2then36  = `[{"name":"b2","interface":"two","default-route":["10.2.0.1"]},{"name":"b3","interface":"three","default-route":["fd03::1"]}]`
	asks2then3no = `[{"name":"b2","interface":"two"},{"name":"b3","interface":"three","default-route":["10.99.0.1"]}]`
)

// Across hot-plug, each IP family keeps a default route and the results match the kernel.
func TestPlugDefaultRoutes(t *testing.T) {
	type step struct {
		asked  string
		failed int
		v4, v6 string
	}
	for name, steps := range map[string][]step{
		"added, then removed":               {{"", 0, eth4, eth6}, {asks2, 0, "10.2.0.1 two", eth6}, {"", 0, eth4, eth6}},
		"both families added, then removed": {{"", 0, eth4, eth6}, {asks2both, 0, "10.2.0.1 two", "fd02::1 two"}, {"", 0, eth4, eth6}},
		"set at ADD, it goes":               {{asks2both, 0, "10.2.0.1 two", "fd02::1 two"}, {"", 0, eth4, eth6}, {asks2, 0, "10.2.0.1 two", eth6}},
		"half of it fails":                  {{"", 0, eth4, eth6}, {asks2bad6, 1, eth4, eth6}, {asks2, 0, "10.2.0.1 two", eth6}},
		"another takes over":                {{asks2, 0, "10.2.0.1 two", eth6}, {asks3, 0, "10.3.0.1 three", eth6}, {"", 0, eth4, eth6}},
		"another takes it, and goes first":  {{asks2, 0, "10.2.0.1 two", eth6}, {asks2then3, 0, "10.3.0.1 three", eth6}, {asks2, 0, "10.2.0.1 two", eth6}, {"", 0, eth4, eth6}},
		"another takes it, and goes last":   {{asks2, 0, "10.2.0.1 two", eth6}, {asks2then3, 0, "10.3.0.1 three", eth6}, {asks3, 0, "10.3.0.1 three", eth6}, {"", 0, eth4, eth6}},
		"another takes it, and both go":     {{asks2, 0, "10.2.0.1 two", eth6}, {asks2then3, 0, "10.3.0.1 three", eth6}, {"", 0, eth4, eth6}},
		"another cannot take it":            {{asks2, 0, "10.2.0.1 two", eth6}, {asks2then3no, 1, "10.2.0.1 two", eth6}, {"", 0, eth4, eth6}},
		"a family each":                     {{asks2then36, 0, "10.2.0.1 two", "fd03::1 three"}, {asks2, 0, "10.2.0.1 two", eth6}, {"", 0, eth4, eth6}},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newRouted(t, steps[0].asked)
			f.wantDefaults(steps[0].v4, steps[0].v6)
			for _, s := range steps[1:] {
				f.hotPlug(a, s.asked, s.failed)
				f.wantDefaults(s.v4, s.v6)
			}
			f.ok("DEL")
			f.wantGone()
		})
	}
}

// Restored routes keep their metric and MTU.
func TestPlugPutsRoutesBackExactly(t *testing.T) {
	f, a := newRouted(t, "")
	before, err := f.ns.SaveDefaultRoutes(kernel.IPv4)
	require.NoError(t, err)
	before[0].Metric, before[0].MTU = 77, 1300
	require.NoError(t, f.ns.RestoreDefaultRoutes(kernel.IPv4, before, "eth1"))
	want, err := f.ns.DefaultRoutes(kernel.IPv4)
	require.NoError(t, err)
	require.Len(t, want, 2)
	f.hotPlug(a, asks2, 0)
	f.hotPlug(a, "", 0)
	got, err := f.ns.SaveDefaultRoutes(kernel.IPv4)
	require.NoError(t, err)
	require.Len(t, got, 2)
	assert.Equal(t, 77, got[1].Metric)
	assert.Equal(t, 1300, got[1].MTU)
}

// For an older record without saved routes, the primary network's gateway is restored.
func TestPlugOfAnOlderRecord(t *testing.T) {
	f, a := newRouted(t, asks2both)
	f.keepLines(func(line string) bool { return !strings.Contains(line, `"phase":"displacing"`) })
	f.hotPlug(a, "", 0)
	f.wantDefaults(eth4, eth6)
}

// keepLines filters the record's lines.
func (f *fixture) keepLines(keep func(string) bool) {
	f.t.Helper()
	b, err := os.ReadFile(f.record())
	if err != nil {
		f.t.Fatal(err)
	}
	var kept bytes.Buffer
	for line := range strings.Lines(string(b)) {
		if keep(line) {
			kept.WriteString(line)
		}
	}
	if err := os.WriteFile(f.record(), kept.Bytes(), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// Whichever trailing lines a crash loses, the next request converges and DEL cleans up.
func TestPlugWithRoutesIsKilled(t *testing.T) {
	for name, from := range map[string]struct{ before, after, acts string }{
		"adding":   {"", asks2both, `"phase":"displacing"`},
		"removing": {asks2both, "", `"phase":"undoing"`},
		"replace":  {asks2, asks3, `"result":{"result":`},
	} {
		t.Run(name, func(t *testing.T) {
			thens := []struct{ asked, v4, v6 string }{{"", eth4, eth6}, {asks3, "10.3.0.1 three", eth6}, {asks2both, "10.2.0.1 two", "fd02::1 two"}}
			tried := 0
			for more := true; more; tried += stride(2) {
				f, a := newRouted(t, from.before)
				f.hotPlug(a, from.after, 0)
				more = f.truncateAfter(from.acts, tried)
				then := thens[(tried+len(name))%len(thens)]
				f.hotPlug(a, then.asked, 0)
				f.wantDefaults(then.v4, then.v6)
				f.ok("DEL")
				f.wantGone()
			}
			if tried < 3 {
				t.Errorf("%d places to be killed at", tried)
			}
		})
	}
}

// truncateAfter truncates the record the given number of lines after the first one containing text. It
// reports whether anything was removed.
func (f *fixture) truncateAfter(text string, lines int) (lost bool) {
	f.t.Helper()
	behind := -1
	f.keepLines(func(line string) bool {
		if behind >= 0 || strings.Contains(line, text) {
			behind++
		}
		lost = behind > lines
		return !lost
	})
	if behind < 0 {
		f.t.Fatalf("no line of the record has %s", text)
	}
	return lost
}

// Replaced routes are recorded before the attachment is marked done.
func TestDisplacedIsRecorded(t *testing.T) {
	f, a := newRouted(t, "")
	f.hotPlug(a, asks2, 0)
	b, err := os.ReadFile(f.record())
	if err != nil {
		t.Fatal(err)
	}
	var seen []string
	for line := range strings.Lines(string(b)) {
		var l struct{ Body journal.Phase }
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatal(err)
		}
		if op := l.Body.Phase; op != "" && op != journal.Started {
			seen = append(seen, fmt.Sprint(op, l.Body.Item))
		}
	}
	if got := strings.Join(seen, " "); got != "attempting1 displacing1 done0 done1 done-1" {
		t.Error(got)
	}
	if !bytes.Contains(b, []byte(netip.MustParseAddr("10.1.0.1").String())) {
		t.Error("the record lacks the previous gateway")
	}
}
