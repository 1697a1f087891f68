// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/prom"
)

// VMIs holds the VM metrics. It is safe for concurrent use.
type VMIs struct{ writes *prometheus.CounterVec }

// VMIs registers the VM metrics. count is called on each scrape.
func (m *Metrics) VMIs(count func() (differing, unreadable, watched int)) *VMIs {
	r := m.registry
	r.Read("weft_vmi_differs", "VMs whose status.interfaces has been wrong for several minutes.", func(emit prom.Emit) { n, _, _ := count(); emit(float64(n)) })
	r.Read("weft_vmi_unreadable", "Running VMs whose libvirt has been unreachable for over a minute.", func(emit prom.Emit) {
		_, n, _ := count()
		emit(float64(n))
	})
	r.Read("weft_vmi_machines", "VMs that the agent watches on this node.", func(emit prom.Emit) { _, _, n := count(); emit(float64(n)) })
	return &VMIs{r.Counter("weft_vmi_status_writes_total", "Attempts to write a VMINetworkReport or a VMI's status.interfaces.", "outcome")}
}

// Written counts a write attempt.
func (v *VMIs) Written(err error) { v.writes.WithLabelValues(prom.Outcome(err)).Inc() }
