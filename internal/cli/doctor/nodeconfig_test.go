// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

// selected holds objects as JSON, by plural.
type selected map[string][]string

func (s selected) list(plural, _ string) ([]string, error) {
	return s[strings.TrimSuffix(strings.TrimPrefix(plural, "ciliumnetworkdriver"), "configs")], nil
}

func TestExplainNodeConfig(t *testing.T) {
	const (
		all   = `{"metadata":{"name":"all","creationTimestamp":"2026-01-01T00:00:00Z"},"spec":{"spec":{}}}`
		role  = `{"metadata":{"name":"role","creationTimestamp":"2026-01-02T00:00:00Z"},"spec":{"nodeSelector":{"matchLabels":{"role":"x"}},"spec":{}}}`
		wrong = `{"metadata":{"name":"wrong","creationTimestamp":"2026-01-02T00:00:00Z"},"spec":{"spec":{"pools":[{"name":"a"},{"name":"a"}]}}}`
		n1    = `{"metadata":{"name":"n1","labels":{"role":"x"}}}`
		byAll = `{"metadata":{"name":"n1","labels":{"app.kubernetes.io/managed-by":"weft-operator"},"annotations":{"networkdriver.cilium.io/cluster-config":"all"}},"spec":{}}`
		hand  = `{"metadata":{"name":"n1"},"spec":{}}`
	)

	for name, c := range map[string]struct {
		api  selected
		want []string
	}{
		"nothing": {selected{"nodes": {n1}}, nil},
		"a conflict": {selected{"nodes": {n1}, "cluster": {role, all}, "node": {byAll}}, []string{
			"ok cluster configuration: all applies to the node: it has the highest priority of 2 configurations selecting it",
			"warn cluster configuration: role selects the node and is in conflict: all has priority and selects the same nodes: n1",
			"ok node configuration: was generated from all",
		}},
		"operator not running": {selected{"nodes": {n1}, "cluster": {role}, "node": {byAll}}, []string{
			"ok cluster configuration: role applies to the node: it has the highest priority of 1 configuration selecting it",
			"warn node configuration: has not yet been updated from role",
		}},
		"by hand": {selected{"nodes": {n1}, "node": {hand}}, []string{"info cluster configuration: none selects the node", "ok node configuration: was created manually; the operator leaves it unchanged"}},
		"an invalid one": {selected{"nodes": {n1}, "cluster": {wrong}}, []string{
			`fault cluster configuration: wrong selects the node and is invalid: spec.spec.pools[1].name: Duplicate value: "a"`,
			"info node configuration: does not exist",
		}},
		"nodes of Cilium": {selected{"nodes": {n1}, "ciliumnodes": {`{"metadata":{"name":"n1"}}`}, "cluster": {role}}, []string{
			"info cluster configuration: none selects the node", "info node configuration: does not exist",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			report := NewReport()
			report.nodeConfig(t.Context(), "n1", doctortest.ServeAPI(t, c.api.list, doctortest.AllowAll))
			var got []string
			for _, check := range report.Checks {
				got = append(got, check.Result+" "+check.Check.String()+": "+check.Text)
			}
			if d := cmp.Diff(c.want, got); d != "" || len(report.Unseen) > 0 {
				t.Errorf("checks (-want +got):\n%s%v", d, report.Unseen)
			}
		})
	}
}
