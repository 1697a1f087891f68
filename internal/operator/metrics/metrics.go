// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package metrics defines the operator's Prometheus metrics; see docs/reference/metrics.md.
//
// Names and labels are stable. User-controlled label values name a cluster config or an address pool.
// Controller state is read at scrape time.
package metrics

import (
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

// Summarizer provides the state of all cluster configs and the queue length.
type Summarizer interface {
	Summaries() (all []assign.Summary, pending int)
}

// Metrics is safe for concurrent use.
type Metrics struct {
	registry   *prometheus.Registry
	reconciles *prometheus.HistogramVec
	writes     *prometheus.CounterVec
	reviews    *prometheus.CounterVec
	leader     prometheus.Gauge
	expiry     prometheus.Gauge
	ipam       *ipamMetrics

	nodes, configs, pending *prometheus.Desc

	mu   sync.Mutex
	from Summarizer
}

// New registers the metrics.
func New(version string) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		ipam:     newIPAMMetrics(),
		reconciles: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weft_operator_reconcile_duration_seconds", Help: "Time from observing a change to finishing its reconcile.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 120},
		}, []string{"kind", "outcome"}),
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weft_operator_writes_total", Help: "Requests that change configurations or their status.",
		}, []string{"verb", "outcome"}),
		reviews: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weft_operator_reviews_total", Help: "Admission requests handled by the webhook.",
		}, []string{"kind", "outcome"}),
		leader:  prometheus.NewGauge(prometheus.GaugeOpts{Name: "weft_operator_leader", Help: "1 if this replica is the leader."}),
		expiry:  prometheus.NewGauge(prometheus.GaugeOpts{Name: "weft_operator_certificate_expiry_seconds", Help: "Expiry time of the webhook certificate, in Unix seconds."}),
		nodes:   prometheus.NewDesc("weft_operator_nodes", "Nodes that a cluster configuration applies to.", []string{"config"}, nil),
		configs: prometheus.NewDesc("weft_operator_configs", "Cluster configurations by state.", []string{"state"}, nil),
		pending: prometheus.NewDesc("weft_operator_pending", "Nodes and cluster configurations waiting to be reconciled.", nil, nil),
	}
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weft_operator_build_info", Help: "Always 1.", ConstLabels: prometheus.Labels{"version": version},
	})
	info.Set(1)
	m.registry.MustRegister(m.reconciles, m.writes, m.reviews, m.leader, m.expiry, m.ipam, m.ipam.reclaimed, info, m,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler serves the metrics.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
}

// SetSource sets the source of the config metrics. nil omits them.
func (m *Metrics) SetSource(s Summarizer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.from = s
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.nodes
	out <- m.configs
	out <- m.pending
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	from := m.from
	m.mu.Unlock()
	if from == nil {
		return
	}
	all, pending := from.Summaries()
	states := map[string]int{assign.Governed.String(): 0, assign.Conflicting.String(): 0, assign.Wrong.String(): 0}
	for _, s := range all {
		states[s.State.String()]++
		out <- prometheus.MustNewConstMetric(m.nodes, prometheus.GaugeValue, float64(len(s.Nodes)), s.Config)
	}
	for state, n := range states {
		out <- prometheus.MustNewConstMetric(m.configs, prometheus.GaugeValue, float64(n), state)
	}
	out <- prometheus.MustNewConstMetric(m.pending, prometheus.GaugeValue, float64(pending))
}

func outcome(err error) string {
	if err != nil {
		return "failed"
	}
	return "done"
}

// Reconciled records one reconcile of a node or config.
func (m *Metrics) Reconciled(kind string, took time.Duration, err error) {
	m.reconciles.WithLabelValues(kind, outcome(err)).Observe(took.Seconds())
}

// Wrote counts a request: create, apply, update, delete or status.
func (m *Metrics) Wrote(verb string, err error) { m.writes.WithLabelValues(verb, outcome(err)).Inc() }

// Reviewed counts an admission result: allowed, denied or failed.
func (m *Metrics) Reviewed(kind, result string) { m.reviews.WithLabelValues(kind, result).Inc() }

// SetLeader marks this replica as the leader.
func (m *Metrics) SetLeader() { m.leader.Set(1) }

// SetCertificateExpiry records when the serving certificate expires.
func (m *Metrics) SetCertificateExpiry(until time.Time) { m.expiry.Set(float64(until.Unix())) }
