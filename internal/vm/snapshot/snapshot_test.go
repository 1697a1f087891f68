// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

func TestConflicts(t *testing.T) {
	const mac = "02:00:00:00:00:0a"
	lan := func(mac, link string, ips ...string) []vmistatus.Interface {
		return []vmistatus.Interface{{Name: "lan", MAC: mac, LinkState: link, IPs: ips}}
	}
	want := lan(mac, "up", "10.0.0.5", "10.0.7.5", "fec0::5", "fe80::5")
	for name, c := range map[string]struct {
		have []vmistatus.Interface
		text string
	}{
		"Windows":       {append(lan(mac, "up", "10.0.0.5"), vmistatus.Interface{InterfaceName: "Loopback", IP: "127.0.0.1"}), ""},
		"omitted":       {lan("", "", "10.0.7.5"), ""},
		"MAC notation":  {lan("02-00-00-00-00-0A", "up", "10.0.0.5"), ""},
		"wrong MAC":     {lan("02:00:00:00:00:0b", "up", "10.0.0.5"), "lan: mac"},
		"wrong link":    {lan(mac, "down", "10.0.0.5"), "lan: linkState"},
		"stale address": {lan(mac, "up", "10.0.0.5", "10.0.0.6"), "lan: ipAddresses"},
		"no address":    {lan(mac, "up", "fe80::5"), "lan: ipAddresses"},
		"missing":       {nil, "lan: missing"},
		"surplus":       {append(lan(mac, "up", "10.0.0.5"), vmistatus.Interface{Name: "red"}), "red: listed only"},
	} {
		got := strings.Join(Conflicts([]v1.Interface{{Name: "lan"}, {Name: "red"}}, c.have, want), "; ")
		if !strings.HasPrefix(got, c.text) || (got == "") != (c.text == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.text)
		}
	}
}

// large returns a VM whose NICs each have more addresses than the limit.
func large(nics int) VM {
	var in vmistatus.Input
	d := &vmistatus.Domain{}
	for i := range nics {
		name := fmt.Sprint("net", i)
		mac := fmt.Sprintf("0200%08x", i)
		g := vmistatus.GuestInterface{Name: strings.Repeat("<", 100), MAC: mac}
		for j := range 40 {
			g.IPs = append(g.IPs, fmt.Sprintf("2001:db8:aaaa:bbbb:cccc:dddd:%x:%x", i, j))
		}
		in.Interfaces = append(in.Interfaces, v1.Interface{Name: name})
		d.Interfaces = append(d.Interfaces, vmistatus.NIC{Name: name, MAC: mac, Queues: 2, LinkState: "up"})
		d.Guest = append(d.Guest, g)
	}
	m, _ := Compute(VM{Node: "n1", Pod: "launcher"}, in, source.Snapshot{Domain: d})
	return m
}

func TestReportRoundTrip(t *testing.T) {
	m := large(2)
	if d := cmp.Diff(&m, FromReport(&v1alpha1.VMINetworkReport{Status: m.ReportStatus()})); d != "" {
		t.Error(d)
	}
}

func TestReportIsBounded(t *testing.T) {
	for _, nics := range []int{12, 300} {
		m := large(nics)
		s := m.ReportStatus()
		text, _ := json.Marshal(s)
		assert.LessOrEqual(t, len(text), maxReportSize, "%d NICs", nics)
		assert.LessOrEqual(t, len(s.Warnings), maxMessages+1, "%d NICs", nics)
		assert.GreaterOrEqual(t, len(s.Interfaces), 12, "%d NICs", nics)
		assert.LessOrEqual(t, len(s.Interfaces), maxInterfaces, "%d NICs", nics)
		assert.Contains(t, s.Warnings[len(s.Warnings)-1].Text, "report was truncated", "%d NICs", nics)
	}
}
