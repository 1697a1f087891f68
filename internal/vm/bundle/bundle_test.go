// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bundle_test

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/vm/bundle"
	"github.com/weftnet/weft/vmistatus"
)

const some = `vmi:
  metadata: {namespace: ns, name: vm-10.1.2.3}
  spec:
    domain: {devices: {interfaces: [{name: default, masquerade: {}}, {name: red, bridge: {}, macAddress: 52-54-00-AA-00-02}]}}
    networks: [{name: default, pod: {}}, {name: red, multus: {networkName: red}}]
  status:
    interfaces: [{name: red, infoSource: multus-status, ipAddress: 192.168.1.5, ipAddresses: [192.168.1.5]}]
domainXML: "<domain><devices><interface><mac address='52:54:00:aa:00:01'/><alias name='ua-default'/></interface></devices></domain>"
podCache: {default: {podIP: 10.244.1.5, podIPs: [10.244.1.5, "fd10::5"]}, red: {error: "read 10.244.1.5:443: 52:54:00:AA:00:01"}}
guestAgent: [{name: eth0, hardware-address: "52:54:00:aa:00:01", ip-addresses: [{ip-address: 10.0.2.2}, {ip-address: "fe80::1%eth0"}]}]
pod: {metadata: {annotations: {k8s.v1.cni.cncf.io/network-status: '[{"name":"ns/red","interface":"podb1f51a511f1","mac":"52:54:00:AA:00:02"}]'}}}
`

func parse(t *testing.T, text string) *bundle.Bundle {
	t.Helper()
	b, err := bundle.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestHostile(t *testing.T) {
	for _, r := range []struct{ name, text, err string }{
		{"huge", "vmi: {}\n" + strings.Repeat("#", bundle.MaxSize), "more than"},
		{"deep JSON", `{"guestAgent": ` + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + "}", "deeper than 128 levels"},
		{"deep YAML", "guestAgent: " + strings.Repeat("[", 5000) + strings.Repeat("]", 5000), "deeper than 128 levels"},
		{"very deep YAML", "vmi: " + strings.Repeat("[", 200000), "neither JSON nor YAML"},
		{"nothing", "", "expected an object"},
		{"a list", "[]", "expected an object"},
		{"bytes", "\x00\xff", "neither JSON nor YAML"},
		{"a wrong type far below", `{"vmi": {"spec": {"domain": {"devices": {"interfaces": [{"name": {}}]}}}}}`, "vmi.spec.domain.devices.interfaces[0].name: wrong type: got object"},
		{"a wrong type in the status", `{"vmi": {"status": {"interfaces": [{}, {"mac": true}]}}}`, "vmi.status.interfaces[1].mac: wrong type: got bool"},
		{"a wrong time", `{"pod": {"metadata": {"creationTimestamp": "today"}}}`, `pod.metadata.creationTimestamp: parsing time "today"`},
		{"a quantity", "vmi: {spec: {domain: {resources: {requests: {memory: much}}}}}", "vmi.spec: quantities must"},
	} {
		if _, err := bundle.Parse([]byte(r.text)); err == nil || !strings.Contains(err.Error(), r.err) {
			t.Errorf("%s: error %v, want %q", r.name, err, r.err)
		}
	}
}

// Marshal round-trips and is deterministic.
func TestMarshal(t *testing.T) {
	b := parse(t, some)
	first, err := b.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	second, err := parse(t, string(first)).Marshal()
	if err != nil || !bytes.Equal(first, second) {
		t.Errorf("got the error %v and the second encoding (-want +got):\n%s", err, cmp.Diff(string(first), string(second)))
	}
	if diff := cmp.Diff(b.Replay(true), parse(t, string(first)).Replay(true)); diff != "" {
		t.Error(diff)
	}
}

func TestAnonymize(t *testing.T) {
	b := parse(t, some)
	anonymous, err := bundle.Anonymize(b)
	if err != nil {
		t.Fatal(err)
	}
	text, err := anonymous.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []string{"10.244", "10.0.2", "192.168", "fd10", "52:54", "52-54", "10.1.2.3", "fe80::1%"} {
		if bytes.Contains(text, []byte(s)) {
			t.Errorf("%s is still there:\n%s", s, text)
		}
	}
	// Two notations of one MAC share a pseudonym and keep their notation.
	for _, s := range []string{"macAddress: 02-00-00-00-00-0", `"mac":"02:00:00:00:00:0`, "%eth0"} {
		if !bytes.Contains(text, []byte(s)) {
			t.Errorf("%s is missing:\n%s", s, text)
		}
	}
	if _, err := b.Marshal(); err != nil || strings.Contains(b.VMI.Name, "198.18") {
		t.Error("the bundle itself was changed")
	}
	before, after := b.Replay(true), anonymous.Replay(true)
	if diff := cmp.Diff(decisions(before), decisions(after)); diff != "" {
		t.Errorf("other decisions:\n%s", diff)
	}
}

func TestAnonymizeKeepsAddressesBehindMasquerade(t *testing.T) {
	text := strings.Replace(some, "pod: {}", `pod: {vmNetworkCIDR: 172.30.7.0/24, vmIPv6NetworkCIDR: "fd77::/120"}`, 1)
	b := parse(t, strings.Replace(text, "guestAgent: [", `guestAgent: [{name: br0, ip-addresses: [{ip-address: 172.30.7.2}, {ip-address: "fd77::2"}, {ip-address: 172.17.0.1}]}, `, 1))
	anonymous, err := bundle.Anonymize(b)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := anonymous.Marshal(); err != nil || bytes.Contains(out, []byte("172.")) || bytes.Contains(out, []byte("fd77")) {
		t.Errorf("want no original address or subnet (%v):\n%s", err, out)
	}
	if diff := cmp.Diff(decisions(b.Replay(true)), decisions(anonymous.Replay(true))); diff != "" {
		t.Errorf("decisions (-original +anonymized):\n%s", diff)
	}
}

func TestReplayUsesNetworkStatus(t *testing.T) {
	text := strings.Replace(some, `podIP: 10.244.1.5, podIPs: [10.244.1.5, "fd10::5"]`, "", 1)
	text = strings.Replace(text, `'[{`, `'[{"default":true,"ips":["10.244.1.120"]},{`, 1)
	if got := parse(t, text).Replay(false).Interfaces[0].IP; got != "10.244.1.120" {
		t.Errorf("got %q, want 10.244.1.120", got)
	}
}

// Fields that a replay does not use are removed.
func TestAnonymizeSecrets(t *testing.T) {
	whole := strings.Replace(some, "vmi:\n", `vmi:
  kind: VirtualMachineInstance
`, 1)
	whole = strings.Replace(whole, "  spec:\n", `  spec:
    volumes: [{name: c, cloudInitNoCloud: {userData: "password: hunter2"}}]
`, 1)
	whole = strings.Replace(whole, "vm-10.1.2.3}", `vm, annotations: {last-applied: "hunter2"}}`, 1)
	whole = strings.Replace(whole, "pod: {metadata: {annotations: {", `pod: {spec: {containers: [{name: c, env: [{name: e, value: hunter2}]}]}, metadata: {annotations: {other: hunter2, `, 1)
	whole = strings.Replace(whole, "masquerade: {}}", "masquerade: {}, dhcpOptions: {bootFileName: hunter2}}", 1)
	whole = strings.Replace(whole, "<domain><devices>", "<domain><os><cmdline>token=hunter2</cmdline></os><devices><disk><source name='hunter2'/></disk>", 1)
	b := parse(t, whole)
	anonymous, err := bundle.Anonymize(b)
	if err != nil {
		t.Fatal(err)
	}
	before, err := b.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	after, err := anonymous.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(before, []byte("hunter2")); n != 7 || bytes.Contains(after, []byte("hunter2")) {
		t.Errorf("of %d passwords some are left:\n%s", n, after)
	}
	if diff := cmp.Diff(decisions(b.Replay(true)), decisions(anonymous.Replay(true))); diff != "" {
		t.Errorf("other decisions:\n%s", diff)
	}
}

func TestAnonymizedDomainIsRefusedIfTheOriginalWas(t *testing.T) {
	for name, domain := range map[string]string{
		"malformed":         "<domain><devices><interface>",
		"too many elements": "<domain>" + strings.Repeat("<a/>", 1<<20) + "</domain>",
	} {
		b := parse(t, some)
		b.DomainXML = &domain

		anonymous, err := bundle.Anonymize(b)

		require.NoError(t, err, name)
		require.Error(t, vmistatus.FromXML([]byte(domain)).Err, name)
		assert.Error(t, vmistatus.FromXML([]byte(*anonymous.DomainXML)).Err, name)
	}
}

// decisions returns the output without the anonymized values.
func decisions(o *bundle.Output) []string {
	var all []string
	for i, e := range o.Explain {
		all = append(all, e.Kind, o.Interfaces[i].InfoSource, o.Interfaces[i].Name)
		for _, v := range append(e.Values, e.Rejected...) {
			all = append(all, v.Field+" "+v.Source+" "+v.Rule)
		}
	}
	return all
}

// FuzzParse replays each bundle before and after anonymizing it.
func FuzzParse(f *testing.F) {
	f.Add([]byte(some))
	f.Add([]byte("vmi: {}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		b, err := bundle.Parse(text)
		if err != nil {
			return
		}
		out := b.Replay(true)
		if _, err := json.Marshal(out); err != nil {
			t.Fatal(err)
		}
		if err := out.WriteTable(&bytes.Buffer{}); err != nil {
			t.Fatal(err)
		}
		written, err := b.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if len(written) > bundle.MaxSize {
			return
		}
		if _, err := bundle.Parse(written); err != nil {
			t.Fatalf("parse what was written: %v\n%s", err, written)
		}
	})
}

// The first release wrote testdata/v1. Never regenerate it.
func TestReleasedBundleReplays(t *testing.T) {
	read := func(name string) []byte {
		text, err := os.ReadFile("testdata/v1/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var want bundle.Output
	if err := json.Unmarshal(read("replay.json"), &want); err != nil {
		t.Fatal(err)
	}
	got := parse(t, string(read("bundle.yaml"))).Replay(false)
	if d := cmp.Diff(want.Interfaces, got.Interfaces); d != "" || len(got.Warnings) != len(want.Warnings) {
		t.Errorf("warnings %q; interfaces (-released +now):\n%s", got.Warnings, d)
	}
}
