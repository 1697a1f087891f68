// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package metrics defines the agent's Prometheus metrics, documented in docs/reference/metrics.md.
//
// The manual shows the names and labels, and label cardinality is bounded. Values that another component already
// keeps are read through Sources on each scrape instead of being counted twice.
package metrics

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/prom"
)

// Metrics holds one agent's metrics. It is safe for concurrent use.
type Metrics struct {
	registry prom.Registry

	durations *prometheus.HistogramVec
	failures  *prometheus.CounterVec
	attaches  prometheus.Counter
	slotWait  prometheus.Observer
	requests  *prometheus.CounterVec
	planning  *prometheus.HistogramVec
	devices   *prometheus.HistogramVec

	mu      sync.Mutex
	plugins map[string]bool
}

// maxPlugins limits the values of the plugin label. NAD authors choose the plugin, and hosts can have
// many.
const maxPlugins = 64

// quickBuckets are for work inside the agent, in seconds.
var quickBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

// New registers the metrics in a new registry.
func New(version string) *Metrics {
	// From a fast plugin call to the ADD timeout.
	calls := []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 90}
	r := prom.New("weft_build_info", version)
	return &Metrics{
		registry: r,
		plugins:  map[string]bool{},
		durations: r.Histogram("weft_cni_duration_seconds", "Duration of delegate plugin calls, or of whole weft-cni calls if the plugin label is empty.",
			calls, "verb", "plugin"),
		failures: r.Counter("weft_cni_failures_total", "Failed delegate plugin calls, or failed weft-cni calls if the plugin label is empty.",
			"verb", "plugin"),
		attaches: r.Counter("weft_attach_failures_total", "Planned ADDs that weft-cni reported to the agent as failed.").WithLabelValues(),
		slotWait: r.Histogram("weft_lane_wait_seconds", "Time that a weft-cni call waited for concurrency slots (delegateLimit).", calls).WithLabelValues(),
		requests: r.Counter("weft_planner_requests_total", "Requests from weft-cni to the agent, by CNI error code (0 is success).", "verb", "code"),
		planning: r.Histogram("weft_planner_duration_seconds", "Time to answer a request from weft-cni.", quickBuckets, "verb"),
		devices: r.Histogram("weft_device_lookup_duration_seconds",
			"Time to look up the devices that the kubelet allocated to a pod.", quickBuckets, "method", "outcome"),
	}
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

// Handler serves scrapes.
func (m *Metrics) Handler() http.Handler { return m.registry.Handler() }
