// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/prom"
)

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

// Driver registers the network driver's metrics, which do not exist otherwise. devices is called on each scrape.
func (m *Metrics) Driver(devices func() []debug.DeviceCount) *Driver {
	r := m.registry
	buckets := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 1.5, 2.5, 5, 10, 30, 45}
	r.Read("weft_driver_devices", "Network devices on this node that are free (the pool label is then empty) or prepared for a claim.", func(emit prom.Emit) {
		for _, d := range devices() {
			emit(float64(d.Count), d.Manager, d.Pool, d.State)
		}
	}, "manager", "pool", "state")
	return &Driver{
		calls: r.Histogram("weft_driver_call_duration_seconds", "Duration of network driver operations on a claim or sandbox.",
			buckets, "call", "outcome"),
		publish: r.Histogram("weft_driver_publish_duration_seconds",
			"Time to compute the ResourceSlices and publish them if they changed.", buckets, "outcome"),
		offered:       r.Gauge("weft_driver_offered_devices", "Devices in the node's ResourceSlices.", "pool"),
		scans:         r.Histogram("weft_driver_scan_duration_seconds", "Duration of a device manager's full scan.", buckets, "manager"),
		registered:    r.Gauge("weft_driver_registered", "1 if the driver is registered with the kubelet.").WithLabelValues(),
		attempts:      r.Counter("weft_driver_registration_failures_total", "Failed attempts to register with the kubelet.").WithLabelValues(),
		runtime:       r.Gauge("weft_driver_runtime_connected", "1 when the runtime's NRI is connected.").WithLabelValues(),
		withoutDevice: r.Counter("weft_driver_pods_without_device_total", "Times a pod was found running without a device that it claimed.").WithLabelValues(),
	}
}

// Call records one operation: prepare, unprepare, status, attach, detach or return.
func (d *Driver) Call(call string, took time.Duration, err error) {
	d.calls.WithLabelValues(call, prom.Outcome(err)).Observe(seconds(took))
}

// Published records one publishing pass and the number of devices offered per pool.
func (d *Driver) Published(offered map[string]int, changed bool, took time.Duration, err error) {
	what := prom.Outcome(err)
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
