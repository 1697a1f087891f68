// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAllocatorStandsInForWhereabouts(t *testing.T) {
	t.Parallel()
	r := report(t, false, 0, "-f", manifestDir(t, map[string]string{
		"network.yaml": `{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: lan}, spec: {config:
  '{"cniVersion":"1.0.0","type":"macvlan","master":"eth1","ipam":{"type":"whereabouts","range":"10.5.0.0/24","range_start":"10.5.0.7"}}'}}`,
		"a.yaml": podYAML("a", "lan"), "b.yaml": podYAML("b", "lan"),
	}))
	if len(r.Probes) != 2 || len(r.Left)+len(r.Faults) > 0 {
		t.Fatalf("report: %+v", r)
	}
	if p := r.Probes[0]; p.Error != "" || p.From.Address.String() != "10.5.0.7" || p.To.Address.String() != "10.5.0.8" {
		t.Errorf("got the probe %+v, want one from 10.5.0.7 that reaches 10.5.0.8", p)
	}
}

func TestLeasedAddresses(t *testing.T) {
	t.Parallel()
	nad := func(name, mode, ipam string) string {
		return fmt.Sprintf(`---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: %s}, spec: {config:
  '{"cniVersion":"1.0.0","type":"macvlan","master":"eth1","mode":%q,"ipam":{"type":"weft-ipam",%s}}'}}
`, name, mode, ipam)
	}
	const two = `"range":"10.5.0.0/30","sticky":true`
	files := map[string]string{"networks.yaml": nad("two", "bridge", two) + nad("broken", "unknown", two) +
		nad("invalid", "bridge", `"range":"10.6.0.0/32"`) + nad("fixed", "bridge", `"addresses":[{"address":"10.7.0.1/24"}]`)}
	pods := []struct{ networks, want string }{
		{"broken", "unknown macvlan mode"}, // its address must be free again
		{"invalid", "(CNI error code 7)"},
		{"fixed,two", ""},
		{"two", ""},
		{"two", "no free address in range 10.5.0.0/30"},
	}
	for i, p := range pods {
		files[fmt.Sprintf("pod%d.yaml", i)] = podYAML(fmt.Sprint("pod", i), p.networks)
	}

	r := report(t, false, 1, "-f", manifestDir(t, files))

	if len(r.Pods) != len(pods) || len(r.Left)+len(r.Faults) > 0 {
		t.Fatalf("report: %+v", r)
	}
	for i, p := range r.Pods {
		if want := pods[i].want; !strings.Contains(p.Error, want) || want == "" && p.Error != "" {
			t.Errorf("%s: error %q, want %q", p.Name, p.Error, want)
		}
	}
	if len(r.Probes) != 2 || r.Probes[0].Error != "" || r.Probes[0].From.Address == r.Probes[0].To.Address {
		t.Errorf("probes: %+v", r.Probes)
	}
}

func TestSkippedAddressIsNoLeak(t *testing.T) {
	t.Parallel()
	nad := func(name, ipam string) string {
		return fmt.Sprintf(`---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: %s}, spec: {config:
  '{"cniVersion":"1.0.0","type":"macvlan","master":"eth1","ipam":{%s}}'}}
`, name, ipam)
	}
	files := map[string]string{
		"networks.yaml": nad("fixed", `"type":"static","addresses":[{"address":"10.8.0.10/24"}]`) +
			nad("pool", `"type":"weft-ipam","order":"lowest","range":"10.8.0.10-10.8.0.99/24"`),
		"pod0.yaml": podYAML("a", "fixed"),
		"pod1.yaml": podYAML("b", "pool"),
	}

	r := report(t, false, 0, "-f", manifestDir(t, files))

	assert.Empty(t, r.Left)
	assert.Contains(t, fmt.Sprint(r.Pods[1].Interfaces), "10.8.0.11/24")
}
