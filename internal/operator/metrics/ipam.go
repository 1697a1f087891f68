// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Pool is the usage of one range of a NAD.
type Pool struct {
	Network, Space, Range string
	Size, Used            uint64
}

type ipamMetrics struct {
	size, used *prometheus.Desc
	reclaimed  *prometheus.CounterVec
	pools      atomic.Pointer[[]Pool]
}

func newIPAMMetrics() *ipamMetrics {
	labels := []string{"network", "space", "range"}
	return &ipamMetrics{
		size: prometheus.NewDesc("weft_operator_ipam_pool_size", "Usable addresses in a range.", labels, nil),
		used: prometheus.NewDesc("weft_operator_ipam_pool_used", "Leased addresses in a range.", labels, nil),
		reclaimed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "weft_operator_ipam_reclaimed_total", Help: "Address leases that the operator deleted, or from which it removed a dead node's holder.",
		}, []string{"reason"}),
	}
}

// Describe implements prometheus.Collector.
func (m *ipamMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.size
	out <- m.used
}

// Collect implements prometheus.Collector.
func (m *ipamMetrics) Collect(out chan<- prometheus.Metric) {
	pools := m.pools.Load()
	if pools == nil {
		return
	}
	for _, p := range *pools {
		out <- prometheus.MustNewConstMetric(m.size, prometheus.GaugeValue, float64(p.Size), p.Network, p.Space, p.Range)
		out <- prometheus.MustNewConstMetric(m.used, prometheus.GaugeValue, float64(p.Used), p.Network, p.Space, p.Range)
	}
}

// SetPools replaces the pool metrics.
func (m *Metrics) SetPools(pools []Pool) { m.ipam.pools.Store(&pools) }

// Reclaimed counts a lease that the operator changed: dead_node or unclaimed.
func (m *Metrics) Reclaimed(reason string) { m.ipam.reclaimed.WithLabelValues(reason).Inc() }
