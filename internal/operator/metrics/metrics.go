// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package metrics defines the operator's Prometheus metrics; see docs/reference/metrics.md.
//
// The manual shows the names and labels. User-controlled label values name a cluster config or an address pool.
// Controller state is read at scrape time.
package metrics

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
	"github.com/weftnet/weft/internal/prom"
)

// Summarizer provides the state of all cluster configs and the queue length.
type Summarizer interface {
	Summaries() (all []assign.Summary, pending int)
}

// Metrics is safe for concurrent use.
type Metrics struct {
	registry                   prom.Registry
	reconciles                 *prometheus.HistogramVec
	writes, reviews, reclaimed *prometheus.CounterVec
	leader, expiry             prometheus.Gauge
	pools                      atomic.Pointer[[]Pool]
	source                     atomic.Pointer[Summarizer]
}

// New registers the metrics.
func New(version string) *Metrics {
	r := prom.New("weft_operator_build_info", version)
	m := &Metrics{
		registry: r,
		reconciles: r.Histogram("weft_operator_reconcile_duration_seconds", "Time from observing a change to finishing its reconcile.",
			[]float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 120}, "kind", "outcome"),
		writes:  r.Counter("weft_operator_writes_total", "Requests that change configurations or their status.", "verb", "outcome"),
		reviews: r.Counter("weft_operator_reviews_total", "Admission requests handled by the webhook.", "kind", "outcome"),
		leader:  r.Gauge("weft_operator_leader", "1 if this replica is the leader.").WithLabelValues(),
		expiry:  r.Gauge("weft_operator_certificate_expiry_seconds", "Expiry time of the webhook certificate, in Unix seconds.").WithLabelValues(),
	}
	m.registerConfigs()
	m.registerIPAM()
	return m
}

func (m *Metrics) registerConfigs() {
	m.SetSource(nil)
	read := func(name, help string, series func(emit prom.Emit, all []assign.Summary, pending int), labels ...string) {
		m.registry.Read(name, help, func(emit prom.Emit) {
			if source := *m.source.Load(); source != nil {
				all, pending := source.Summaries()
				series(emit, all, pending)
			}
		}, labels...)
	}
	read("weft_operator_nodes", "Nodes that a cluster configuration applies to.", func(emit prom.Emit, all []assign.Summary, _ int) {
		for _, s := range all {
			emit(float64(len(s.Nodes)), s.Config)
		}
	}, "config")
	read("weft_operator_configs", "Cluster configurations by state.", func(emit prom.Emit, all []assign.Summary, _ int) {
		states := map[assign.State]int{assign.Governed: 0, assign.Conflicting: 0, assign.Wrong: 0}
		for _, s := range all {
			states[s.State]++
		}
		for state, n := range states {
			emit(float64(n), string(state))
		}
	}, "state")
	read("weft_operator_pending", "Nodes and cluster configurations waiting to be reconciled.",
		func(emit prom.Emit, _ []assign.Summary, pending int) { emit(float64(pending)) })
}

// Handler serves the metrics.
func (m *Metrics) Handler() http.Handler { return m.registry.Handler() }

// SetSource sets the source of the config metrics. nil omits them.
func (m *Metrics) SetSource(s Summarizer) { m.source.Store(&s) }

// Reconciled records one reconcile of a node or config.
func (m *Metrics) Reconciled(kind string, took time.Duration, err error) {
	m.reconciles.WithLabelValues(kind, prom.Outcome(err)).Observe(took.Seconds())
}

// Wrote counts a request: create, apply, update, delete or status.
func (m *Metrics) Wrote(verb string, err error) {
	m.writes.WithLabelValues(verb, prom.Outcome(err)).Inc()
}

// Reviewed counts an admission result: allowed, denied or failed.
func (m *Metrics) Reviewed(kind, result string) { m.reviews.WithLabelValues(kind, result).Inc() }

// SetLeader marks this replica as the leader.
func (m *Metrics) SetLeader() { m.leader.Set(1) }

// SetCertificateExpiry records when the serving certificate expires.
func (m *Metrics) SetCertificateExpiry(until time.Time) { m.expiry.Set(float64(until.Unix())) }
