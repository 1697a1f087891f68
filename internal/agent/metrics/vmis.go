// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import "github.com/prometheus/client_golang/prometheus"

// VMIs holds the VM metrics. It is safe for concurrent use.
type VMIs struct{ writes *prometheus.CounterVec }

// VMIs registers the VM metrics. count is called on each scrape.
func (m *Metrics) VMIs(count func() (differing, unreadable, watched int)) *VMIs {
	gauge := func(name, help string, value func() int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	v := &VMIs{prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "weft_vmi_status_writes_total", Help: "Attempts to write a VMINetworkReport or a VMI's status.interfaces.",
	}, []string{"outcome"})}
	m.registry.MustRegister(v.writes,
		gauge("weft_vmi_differs", "VMs whose status.interfaces has been wrong for several minutes.", func() int { n, _, _ := count(); return n }),
		gauge("weft_vmi_unreadable", "Running VMs whose libvirt has been unreachable for over a minute.", func() int { _, n, _ := count(); return n }),
		gauge("weft_vmi_machines", "VMs that the agent watches on this node.", func() int { _, _, n := count(); return n }))
	return v
}

// Written counts a write attempt.
func (v *VMIs) Written(err error) { v.writes.WithLabelValues(outcome(err)).Inc() }
