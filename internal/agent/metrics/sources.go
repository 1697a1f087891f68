// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/kube/informers"
)

// Sources are callbacks for values that other components keep. They must be safe for concurrent use. A
// nil callback omits its metric.
type Sources struct {
	// CacheAge returns the time since the last API server response, or false if there was none.
	CacheAge func() (time.Duration, bool)
	// Records counts attachment records by state.
	Records func() map[string]int
	// Reconcile returns the number of pods waiting for network-status and the longest wait.
	Reconcile func() (pending int, oldest time.Duration)
	// StatusWrites counts network-status writes by outcome.
	StatusWrites func() map[string]uint64
	// Orphans counts cleanup attempts by outcome.
	Orphans func() map[string]uint64
	// Plugs counts hot-plug attempts by outcome.
	Plugs func() map[string]uint64
	// Unattached counts the pods that run without the networks they request.
	Unattached func() int
	// Lost counts the interfaces that running pods lack now, and those they have ever lost.
	Lost func() (now int, total uint64)
	// APIRequests counts API requests by "verb resource".
	APIRequests func() map[string]uint64
	// Published reports whether the conflist is in place, and Restored how often it was restored.
	Published func() bool
	Restored  func() uint64
	Ready     func() bool
	// Pods lists the node's pods, for pod_network_name_info.
	Pods func() []*informers.Pod
}

// reader is a collector that reads Sources on each scrape.
type reader struct {
	src   Sources
	descs map[string]*prometheus.Desc
}

func newReader(src Sources) *reader {
	r := &reader{src: src, descs: map[string]*prometheus.Desc{}}
	for _, d := range []struct {
		name, help string
		labels     []string
	}{
		{"weft_cache_age_seconds", "Time since the last response from the API server.", nil},
		{"weft_records", "Attachment records on this node.", []string{"state"}},
		{"weft_reconcile_pending", "Pods waiting for a network-status update.", nil},
		{"weft_reconcile_lag_seconds", "Longest current wait for a network-status update.", nil},
		{"weft_status_writes_total", "Writes of network-status.", []string{"outcome"}},
		{"weft_orphans_total", "Attempts to clean up sandboxes that never received a CNI DEL.", []string{"outcome"}},
		{"weft_hotplug_total", "Number of attempts to apply a changed networks annotation to a running pod.", []string{"outcome"}},
		{"weft_unattached_pods", "Running pods that request networks and that neither Weft nor Multus attached.", nil},
		{"weft_lost_interfaces", "Secondary interfaces that running pods have lost and not got back.", nil},
		{"weft_interface_losses_total", "Times a running pod lost a secondary interface.", nil},
		{"weft_apiserver_requests_total", "Requests to the API server.", []string{"verb", "resource"}},
		{"weft_conf_published", "1 when the node's CNI configuration is published.", nil},
		{"weft_conf_restored_total", "Times the CNI configuration was restored after another program changed or removed it.", nil},
		{"weft_ready", "1 when the agent is ready.", nil},
	} {
		r.descs[d.name] = prometheus.NewDesc(d.name, d.help, d.labels, nil)
	}
	return r
}

// Describe implements prometheus.Collector.
func (r *reader) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range r.descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (r *reader) Collect(ch chan<- prometheus.Metric) {
	gauge := func(name string, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(r.descs[name], prometheus.GaugeValue, value, labels...)
	}
	counter := func(name string, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(r.descs[name], prometheus.CounterValue, float64(value), labels...)
	}
	if r.src.CacheAge != nil {
		if age, ok := r.src.CacheAge(); ok {
			gauge("weft_cache_age_seconds", age.Seconds())
		}
	}
	if r.src.Records != nil {
		each(r.src.Records(), func(state string, n int) { gauge("weft_records", float64(n), state) })
	}
	if r.src.Reconcile != nil {
		pending, oldest := r.src.Reconcile()
		gauge("weft_reconcile_pending", float64(pending))
		gauge("weft_reconcile_lag_seconds", oldest.Seconds())
	}
	if r.src.StatusWrites != nil {
		each(r.src.StatusWrites(), func(outcome string, n uint64) { counter("weft_status_writes_total", n, outcome) })
	}
	if r.src.Orphans != nil {
		each(r.src.Orphans(), func(outcome string, n uint64) { counter("weft_orphans_total", n, outcome) })
	}
	if r.src.Plugs != nil {
		each(r.src.Plugs(), func(outcome string, n uint64) { counter("weft_hotplug_total", n, outcome) })
	}
	if r.src.Unattached != nil {
		gauge("weft_unattached_pods", float64(r.src.Unattached()))
	}
	if r.src.Lost != nil {
		now, total := r.src.Lost()
		gauge("weft_lost_interfaces", float64(now))
		counter("weft_interface_losses_total", total)
	}
	if r.src.APIRequests != nil {
		each(r.src.APIRequests(), func(request string, n uint64) {
			verb, resource, _ := strings.Cut(request, " ")
			counter("weft_apiserver_requests_total", n, verb, resource)
		})
	}
	if r.src.Published != nil {
		gauge("weft_conf_published", truth(r.src.Published()))
	}
	if r.src.Restored != nil {
		counter("weft_conf_restored_total", r.src.Restored())
	}
	if r.src.Ready != nil {
		gauge("weft_ready", truth(r.src.Ready()))
	}
}

func each[V any](values map[string]V, f func(string, V)) {
	for _, k := range slices.Sorted(maps.Keys(values)) {
		f(k, values[k])
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
