// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
	"github.com/weftnet/weft/test/metricsdoc"
)

type summaries []assign.Summary

func (s summaries) Summaries() ([]assign.Summary, int) { return s, 3 }

func full() *Metrics {
	m := New("v1")
	m.Reconciled("node", time.Second, nil)
	m.Wrote("apply", errors.New("x"))
	m.Reviewed("Pod", "allowed")
	m.SetLeader()
	m.Reclaimed("dead_node")
	m.SetPools([]Pool{{Network: "ns/a", Range: "10.0.0.0/24", Size: 254, Used: 3}})
	m.SetCertificateExpiry(time.Unix(7, 0))
	m.SetSource(summaries{
		{Config: "a", State: assign.Governed, Nodes: []string{"n1", "n2"}},
		{Config: "b", State: assign.Conflicting},
	})
	return m
}

func TestNumbers(t *testing.T) {
	m := full()
	want := []string{
		`weft_operator_ipam_pool_size{network="ns/a",range="10.0.0.0/24",space=""} 254`,
		`weft_operator_ipam_pool_used{network="ns/a",range="10.0.0.0/24",space=""} 3`, `weft_operator_ipam_reclaimed_total{reason="dead_node"} 1`,
		`weft_operator_configs{state="conflicting"} 1`, `weft_operator_configs{state="governed"} 1`, `weft_operator_configs{state="wrong"} 0`,
		`weft_operator_nodes{config="a"} 2`, `weft_operator_nodes{config="b"} 0`, `weft_operator_pending 3`,
		`weft_operator_writes_total{outcome="failed",verb="apply"} 1`, `weft_operator_leader 1`, `weft_operator_certificate_expiry_seconds 7`,
	}
	got := scrape(t, m)
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("%s is missing from the metrics", line)
		}
	}
	m.SetSource(nil) // caches not synced
	if slices.ContainsFunc(scrape(t, m), func(line string) bool { return strings.HasPrefix(line, "weft_operator_nodes") }) {
		t.Error("node metrics are exported although the counts are unknown")
	}
}

// scrape returns the lines of a scrape.
func scrape(t *testing.T, m *Metrics) []string {
	t.Helper()
	r := httptest.NewRecorder()
	m.Handler().ServeHTTP(r, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody))
	return strings.Split(r.Body.String(), "\n")
}

// TestDocumented compares the metrics with docs/reference/metrics.md.
func TestDocumented(t *testing.T) {
	metricsdoc.Check(t, full().registry, true)
}
