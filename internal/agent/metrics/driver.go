// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// DriverSources are the network driver's callbacks for a scrape.
type DriverSources struct {
	Devices func() []Devices
}

// Devices is the number of devices with one manager, pool and state.
type Devices struct {
	Manager string
	Pool    string // only for prepared devices
	State   string // free or prepared
	Count   int
}

// Driver holds the network driver's metrics. It is safe for concurrent use.
type Driver struct {
	calls         *prometheus.HistogramVec
	publish       *prometheus.HistogramVec
	offered       *prometheus.GaugeVec
	scans         *prometheus.HistogramVec
	registered    prometheus.Gauge
	attempts      prometheus.Counter
	runtime       prometheus.Gauge
	withoutDevice prometheus.Counter
}

// Driver registers the network driver's metrics, which do not exist otherwise.
func (m *Metrics) Driver(src DriverSources) *Driver {
	quick := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 1.5, 2.5, 5, 10, 30, 45}
	histogram := func(name, help string, labels ...string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: quick}, labels)
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	d := &Driver{
		calls:   histogram("weft_driver_call_duration_seconds", "Duration of network driver operations on a claim or sandbox.", "call", "outcome"),
		publish: histogram("weft_driver_publish_duration_seconds", "Time to compute the ResourceSlices and publish them if they changed.", "outcome"),
		offered: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "weft_driver_offered_devices", Help: "Devices in the node's ResourceSlices."}, []string{"pool"}),
		scans:   histogram("weft_driver_scan_duration_seconds", "Duration of a device manager's full scan.", "manager"),
		registered: gauge("weft_driver_registered",
			"1 if the driver is registered with the kubelet."),
		attempts: counter("weft_driver_registration_failures_total",
			"Failed attempts to register with the kubelet."),
		runtime: gauge("weft_driver_runtime_connected",
			"1 when the runtime's NRI is connected."),
		withoutDevice: counter("weft_driver_pods_without_device_total",
			"Times a pod was found running without a device that it claimed."),
	}
	m.registry.MustRegister(d.calls, d.publish, d.offered, d.scans, d.registered, d.attempts, d.runtime, d.withoutDevice, deviceReader{
		src, prometheus.NewDesc("weft_driver_devices", "Network devices on this node that are free (the pool label is then empty) or prepared for a claim.", []string{"manager", "pool", "state"}, nil),
	})
	return d
}

// Call records one operation: prepare, unprepare, status, attach, detach or return.
func (d *Driver) Call(call string, took time.Duration, err error) {
	d.calls.WithLabelValues(call, outcome(err)).Observe(seconds(took))
}

func outcome(err error) string {
	if err != nil {
		return "failed"
	}
	return "done"
}

// Published records one publishing pass and the number of devices offered per pool.
func (d *Driver) Published(offered map[string]int, changed bool, took time.Duration, err error) {
	what := outcome(err)
	if !changed {
		what = "unchanged"
	}
	d.publish.WithLabelValues(what).Observe(seconds(took))
	if err != nil {
		return
	}
	d.offered.Reset()
	for pool, n := range offered {
		d.offered.WithLabelValues(pool).Set(float64(n))
	}
}

// Scanned records a device manager's full scan.
func (d *Driver) Scanned(manager string, took time.Duration) {
	d.scans.WithLabelValues(manager).Observe(seconds(took))
}

// Registered records the result of a registration attempt.
func (d *Driver) Registered(known bool) {
	d.registered.Set(truth(known))
	if !known {
		d.attempts.Inc()
	}
}

// Runtime records whether NRI is connected.
func (d *Driver) Runtime(connected bool) { d.runtime.Set(truth(connected)) }

// WithoutDevice counts a pod that runs without a claimed device.
func (d *Driver) WithoutDevice() { d.withoutDevice.Inc() }

// deviceReader counts devices on each scrape.
type deviceReader struct {
	src  DriverSources
	desc *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (r deviceReader) Describe(ch chan<- *prometheus.Desc) { ch <- r.desc }

// Collect implements prometheus.Collector.
func (r deviceReader) Collect(ch chan<- prometheus.Metric) {
	if r.src.Devices == nil {
		return
	}
	for _, d := range r.src.Devices() {
		ch <- prometheus.MustNewConstMetric(r.desc, prometheus.GaugeValue, float64(d.Count), d.Manager, d.Pool, d.State)
	}
}
