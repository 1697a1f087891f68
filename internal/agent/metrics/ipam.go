// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/prom"
)

// IPAM holds the address metrics. It is safe for concurrent use.
type IPAM struct{ allocations *prometheus.HistogramVec }

// IPAM registers the address metrics. stats is called on each scrape.
func (m *Metrics) IPAM(stats func() lease.Stats) *IPAM {
	r := m.registry
	r.Read("weft_ipam_leases", "Address leases that this node holds.", func(emit prom.Emit) { emit(float64(stats().Held)) })
	r.Read("weft_ipam_leases_waiting", "Address leases that this node cannot yet release or match with a journal record.",
		func(emit prom.Emit) { emit(float64(stats().Waiting)) })
	r.Read("weft_ipam_released_total", "Leases that this node has released.", func(emit prom.Emit) { emit(float64(stats().Released)) })
	r.Read("weft_ipam_conflicts_total", "Times that an address in use on this node was found leased to another pod.",
		func(emit prom.Emit) { emit(float64(stats().Conflicts)) })
	return &IPAM{r.Histogram("weft_ipam_allocation_duration_seconds", "Time to lease all addresses of a pod or claim.", prometheus.DefBuckets, "outcome")}
}

// Allocated records one allocation.
func (i *IPAM) Allocated(d time.Duration, err error) {
	label := prom.Outcome(err)
	if errors.Is(err, lease.ErrFull) {
		label = "full"
	}
	i.allocations.WithLabelValues(label).Observe(seconds(d))
}
