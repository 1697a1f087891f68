// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
	"github.com/weftnet/weft/internal/rule"
)

func TestDefaultRouteWarningFollowsTheIPFamilies(t *testing.T) {
	const (
		pod4, pod6         = `{ip: 10.244.0.5}`, `{ip: "fd00:244::5"}`
		gateway4, gateway6 = `"10.0.0.1"`, `"fd00::1"`
		range4, range6     = `"10.244.0.0/16"`, `"fd00:244::/48"`
		pods, gateways     = pod6 + "," + pod4, gateway4 + "," + gateway6
	)
	lan := macvlan("lan", "weft-ipam", `,"ranges":[[{"subnet":"10.0.0.0/24"}],[{"subnet":"fd00::/64"}]]`)

	for name, tt := range map[string]struct {
		podIPs, gateways, listed string
		warns                    bool
	}{
		"IPv4 gateway, IPv6 cluster": {podIPs: pod6, gateways: gateway4},
		"IPv6 gateway, IPv4 cluster": {podIPs: pod4, gateways: gateway6},
		"the second family":          {podIPs: pods, gateways: gateway4, warns: true},
		"one family listed":          {podIPs: pods, gateways: gateways, listed: range4, warns: true},
		"its family listed":          {podIPs: pods, gateways: gateway4, listed: range4},
		"both families listed":       {podIPs: pods, gateways: gateways, listed: range4 + "," + range6},
		"not running":                {gateways: gateway6, warns: true},
		"not running, one listed":    {gateways: gateways, listed: range4},
	} {
		t.Run(name, func(t *testing.T) {
			conf := filepath.Join(t.TempDir(), "weft.conf")
			text := `{"cniVersion":"1.0.0","name":"w","type":"weft-cni","manifests":"/m","delegates":[{"name":"a","type":"ptp"}],"clusterRoutes":[` + tt.listed + `]}`
			if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			pod := strings.Replace(podDoc("p", `,"default-route":[`+tt.gateways+`]`), "kind:", "status: {podIPs: ["+tt.podIPs+"]}, kind:", 1)
			w, err := lint.Load(t.Context(), input.Options{Paths: []string{"-"}, Stdin: strings.NewReader(lan + pod)}, conf)
			if err != nil {
				t.Fatal(err)
			}

			got := w.Lint(t.Context())

			warns := slices.ContainsFunc(got.Warnings, func(f lint.Finding) bool { return f.Rule == rule.CapturedClusterTraffic })
			if warns != tt.warns || len(got.Faults) > 0 {
				t.Errorf("got %+v, want no fault and warns=%t", got, tt.warns)
			}
		})
	}
}
