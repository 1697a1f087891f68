// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/ipam/lease"
)

// IPAM holds the address metrics. It is safe for concurrent use.
type IPAM struct{ allocations *prometheus.HistogramVec }

// IPAM registers the address metrics. stats is called on each scrape.
func (m *Metrics) IPAM(stats func() lease.Stats) *IPAM {
	i := &IPAM{prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "weft_ipam_allocation_duration_seconds", Help: "Time to lease all addresses of a pod or claim.",
	}, []string{"outcome"})}
	m.registry.MustRegister(i.allocations,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "weft_ipam_leases", Help: "Address leases that this node holds.",
		}, func() float64 { return float64(stats().Held) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "weft_ipam_leases_waiting", Help: "Address leases that this node cannot yet release or match with a journal record.",
		}, func() float64 { return float64(stats().Waiting) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "weft_ipam_released_total", Help: "Leases that this node has released.",
		}, func() float64 { return float64(stats().Released) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "weft_ipam_conflicts_total", Help: "Times that an address in use on this node was found leased to another pod.",
		}, func() float64 { return float64(stats().Conflicts) }))
	return i
}

// Allocated records one allocation.
func (i *IPAM) Allocated(d time.Duration, err error) {
	label := outcome(err)
	if errors.Is(err, lease.ErrFull) {
		label = "full"
	}
	i.allocations.WithLabelValues(label).Observe(seconds(d))
}
