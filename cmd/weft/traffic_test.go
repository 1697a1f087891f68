// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// explainTraffic judges a connection among the pods a and b on a macvlan network. more follows its plugin, and
// request is part of the annotation of b.
func explainTraffic(t *testing.T, ends, ipam, more, request, policy string) string {
	t.Helper()
	const manifests = `apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan}
spec: {config: '{"cniVersion":"1.0.0","plugins":[{"type":"macvlan","capabilities":{"ips":true},"ipam":{%s}}%s]}'}
---
{apiVersion: v1, kind: Pod, metadata: {name: a, annotations: {k8s.v1.cni.cncf.io/networks: lan}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: b, annotations: {k8s.v1.cni.cncf.io/networks: '[{"name":"lan"%s}]'}}}
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}
spec: {podSelector: {}, ingress: [{%s}]}`
	file := filepath.Join(t.TempDir(), "all.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, manifests, ipam, more, request, policy), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if code := run(t.Context(), append(strings.Fields("explain traffic --port 80 "+ends), "-f", file), &out, &out); code != 0 {
		t.Errorf("exit code %d, want 0:\n%s", code, &out)
	}
	return out.String()
}

func TestTrafficChecksRoutes(t *testing.T) {
	const (
		plain   = `"type":"weft-ipam","range":"192.0.2.0/24"`
		gateway = plain + `,"gateway":"192.0.2.1"`
		sbr     = `,{"type":"sbr"}`
		fromFar = "198.51.100.5 b"
	)

	for name, c := range map[string]struct{ ends, ipam, more, request, want string }{
		"two pods":              {ends: "a b", ipam: plain},
		"two IPv6 pods":         {ends: "a b", ipam: `"type":"weft-ipam","range":"fd00::/64"`},
		"only a gateway":        {ends: fromFar, ipam: gateway, want: "its replies leave"},
		"outbound":              {ends: "b 198.51.100.5", ipam: gateway, want: "its connections leave"},
		"a route":               {ends: fromFar, ipam: gateway + `,"routes":[{"dst":"198.51.100.0/24"}]`, more: `,{"type":"tuning"}`},
		"default-route":         {ends: fromFar, ipam: plain, request: `,"default-route":["192.0.2.1"]`},
		"sbr":                   {ends: fromFar, ipam: gateway, more: sbr},
		"sbr without a gateway": {ends: fromFar, ipam: plain, more: sbr, want: "its replies leave"},
		"sbr with host-local":   {ends: fromFar, ipam: `"type":"host-local","subnet":"192.0.2.0/24"`, more: sbr},
		"sbr outbound":          {ends: "a b", ipam: gateway, more: sbr, want: "bind the client"},
		"sbr with hints":        {ends: "a b", ipam: gateway, more: `,{"type":"sbr","addSourceHints":true}`, want: "Not checked: the routes of default/a"},
		"a requested subnet":    {ends: "192.0.2.1 b", ipam: `"type":"static"`, request: `,"ips":["192.0.2.9/24"]`},
		"a single address":      {ends: "192.0.2.1 b", ipam: `"type":"static"`, request: `,"ips":["192.0.2.9/32"]`, want: "192.0.2.9/32 has no subnet"},
		"a route for some nodes": {
			ends: fromFar, ipam: gateway + `,"routes":[{"nodes":{"zone":"a"},"use":{"dst":"198.51.100.0/24"}}]`, want: "Not checked: the routes of default/b",
		},
		"a route on the link": {ends: fromFar, ipam: plain + `,"routes":[{"dst":"198.51.100.0/24","gw":"0.0.0.0"}]`, want: "Not checked: the routes of default/b"},
		"whereabouts":         {ends: fromFar, ipam: `"type":"whereabouts","range":"192.0.2.0/24","routes":[{"dst":"0.0.0.0/0"}]`, want: "has no gateway"},
		"DHCP":                {ends: fromFar, ipam: `"type":"dhcp"`, want: "Not checked: the routes of default/b"},
		"an unknown plugin":   {ends: fromFar, ipam: plain, more: `,{"type":"other"}`, want: "Not checked: the routes of default/b"},
	} {
		out := explainTraffic(t, c.ends, c.ipam, c.more, c.request, "")
		unknown := strings.HasPrefix(c.want, "Not checked")
		if !strings.Contains(out, c.want) || strings.Contains(out, "the routes of") != unknown || strings.Contains(out, "NO ROUTE") != (c.want != "" && !unknown) {
			t.Errorf("%s: want the finding %q, got\n%s", name, c.want, out)
		}
	}
}

func TestBlockOfTheWholeRangeAllowsItsPods(t *testing.T) {
	for _, subnet := range []string{"192.0.2.0/24", "fd00::/64"} {
		out := explainTraffic(t, "a b", `"type":"host-local","subnet":"`+subnet+`"`, "", "", "from: [{ipBlock: {cidr: '"+subnet+"'}}]")
		if !strings.Contains(out, "allowed by default/p") {
			t.Errorf("want the block %s to match:\n%s", subnet, out)
		}
	}
}
