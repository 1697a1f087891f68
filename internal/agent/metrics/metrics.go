// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package metrics defines the agent's Prometheus metrics, documented in docs/reference/metrics.md.
//
// Names and labels are stable, and label cardinality is bounded. Values that another component already
// keeps are read through Sources on each scrape instead of being counted twice.
package metrics

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// Metrics holds one agent's metrics. It is safe for concurrent use.
type Metrics struct {
	registry *prometheus.Registry

	durations *prometheus.HistogramVec
	failures  *prometheus.CounterVec
	attaches  prometheus.Counter
	slotWait  prometheus.Histogram
	requests  *prometheus.CounterVec
	planning  *prometheus.HistogramVec
	devices   *prometheus.HistogramVec

	mu      sync.Mutex
	plugins map[string]bool
}

// maxPlugins limits the values of the plugin label. NAD authors choose the plugin, and hosts can have
// many.
const maxPlugins = 64

// New registers the metrics in a new registry. src is read on each scrape.
func New(version string, src Sources) *Metrics {
	return newIn(prometheus.NewRegistry(), version, src)
}

func newIn(registry *prometheus.Registry, version string, src Sources) *Metrics {
	// From a fast plugin call to the ADD timeout.
	calls := []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 90}
	quick := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}
	m := &Metrics{
		registry: registry,
		plugins:  map[string]bool{},
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weft_cni_duration_seconds", Buckets: calls,
			Help: "Duration of delegate plugin calls, or of whole weft-cni calls if the plugin label is empty.",
		}, []string{"verb", "plugin"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weft_cni_failures_total", Help: "Failed delegate plugin calls, or failed weft-cni calls if the plugin label is empty.",
		}, []string{"verb", "plugin"}),
		attaches: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "weft_attach_failures_total", Help: "Planned ADDs that weft-cni reported to the agent as failed.",
		}),
		slotWait: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "weft_lane_wait_seconds", Buckets: calls, Help: "Time that a weft-cni call waited for concurrency slots (delegateLimit).",
		}),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weft_planner_requests_total", Help: "Requests from weft-cni to the agent, by CNI error code (0 is success).",
		}, []string{"verb", "code"}),
		planning: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "weft_planner_duration_seconds", Buckets: quick, Help: "Time to answer a request from weft-cni.",
		}, []string{"verb"}),
	}
	m.devices = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "weft_device_lookup_duration_seconds", Buckets: quick, Help: "Time to look up the devices that the kubelet allocated to a pod.",
	}, []string{"method", "outcome"})
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weft_build_info", Help: "Always 1; the label holds the agent's version.", ConstLabels: prometheus.Labels{"version": version},
	})
	info.Set(1)
	registry.MustRegister(m.durations, m.failures, m.attaches, m.slotWait, m.requests, m.planning, m.devices, info, newReader(src),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if src.Pods != nil {
		registry.MustRegister(newPodNetworks(src.Pods))
	}
	return m
}

// Call records a delegate call, or a whole weft-cni call if plugin is empty.
func (m *Metrics) Call(verb, plugin string, d time.Duration, failed bool) {
	plugin = m.bounded(plugin)
	m.durations.WithLabelValues(verb, plugin).Observe(seconds(d))
	if failed {
		m.failures.WithLabelValues(verb, plugin).Inc()
	}
}

// AttachFailed records a failed ADD that weft-cni reported. Unlike Call, it includes those that left no
// record, for example because a plugin is not installed.
func (m *Metrics) AttachFailed() { m.attaches.Inc() }

// SlotWait records how long a weft-cni call waited for concurrency slots.
func (m *Metrics) SlotWait(d time.Duration) { m.slotWait.Observe(seconds(d)) }

// Planned records a planner request and its CNI error code, which is 0 on success.
func (m *Metrics) Planned(verb string, code uint, d time.Duration) {
	m.requests.WithLabelValues(verb, strconv.FormatUint(uint64(code), 10)).Inc()
	m.planning.WithLabelValues(verb).Observe(seconds(d))
}

// DeviceLookup records one query for a pod's device plugin allocations.
func (m *Metrics) DeviceLookup(method, outcome string, d time.Duration) {
	m.devices.WithLabelValues(method, outcome).Observe(seconds(d))
}

// seconds clamps negative durations, because Prometheus treats a falling sum as a counter reset.
func seconds(d time.Duration) float64 { return max(d, 0).Seconds() }

func (m *Metrics) bounded(plugin string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if plugin == "" || m.plugins[plugin] {
		return plugin
	}
	if len(m.plugins) == maxPlugins {
		return "other"
	}
	m.plugins[plugin] = true
	return plugin
}

// Handler serves scrapes. A failing collector does not suppress the others.
func (m *Metrics) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		families, err := m.registry.Gather()
		if err != nil && len(families) == 0 {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
		w.Header().Set("Content-Type", string(format))
		enc := expfmt.NewEncoder(w, format)
		for _, f := range families {
			if enc.Encode(f) != nil {
				return // the client disconnected
			}
		}
	})
}
