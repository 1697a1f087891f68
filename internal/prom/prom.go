// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package prom is the Prometheus registry of one process.
//
// It declares and registers a metric in one call.
package prom

import (
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Registry is safe for concurrent use.
type Registry struct{ *prometheus.Registry }

// New returns a Registry with the metrics of Go and of the process, and the named one for the version.
func New(buildInfo, version string) Registry {
	r := Registry{prometheus.NewRegistry()}
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.Gauge(buildInfo, "Always 1; the label holds the version.", "version").WithLabelValues(version).Set(1)
	return r
}

// Handler serves scrapes. A failing collector does not suppress the others.
func (r Registry) Handler() http.Handler {
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, DisableCompression: true})
}

// Counter registers a counter.
func (r Registry) Counter(name, help string, labels ...string) *prometheus.CounterVec {
	return promauto.With(r).NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

// Gauge registers a gauge.
func (r Registry) Gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
}

// Histogram registers a histogram.
func (r Registry) Histogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return promauto.With(r).NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
}

// Emit adds one series to a scrape.
type Emit func(value float64, labels ...string)

// Read registers a metric whose series read emits on each scrape. A name that ends in _total is a counter's.
func (r Registry) Read(name, help string, read func(Emit), labels ...string) {
	kind := prometheus.GaugeValue
	if strings.HasSuffix(name, "_total") {
		kind = prometheus.CounterValue
	}
	r.MustRegister(reader{prometheus.NewDesc(name, help, labels, nil), kind, read})
}

type reader struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(Emit)
}

// Describe implements prometheus.Collector.
func (r reader) Describe(out chan<- *prometheus.Desc) { out <- r.desc }

// Collect implements prometheus.Collector.
func (r reader) Collect(out chan<- prometheus.Metric) {
	r.read(func(value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(r.desc, r.kind, value, labels...)
	})
}

// Outcome is the value of the label outcome.
func Outcome(err error) string {
	if err != nil {
		return "failed"
	}
	return "done"
}
