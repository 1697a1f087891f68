// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import "github.com/weftnet/weft/internal/prom"

// Pool is the usage of one range of a NAD.
type Pool struct {
	Network, Space, Range string
	Size, Used            uint64
}

func (m *Metrics) registerIPAM() {
	m.SetPools(nil)
	read := func(name, help string, value func(Pool) uint64) {
		m.registry.Read(name, help, func(emit prom.Emit) {
			for _, p := range *m.pools.Load() {
				emit(float64(value(p)), p.Network, p.Space, p.Range)
			}
		}, "network", "space", "range")
	}
	read("weft_operator_ipam_pool_size", "Usable addresses in a range.", func(p Pool) uint64 { return p.Size })
	read("weft_operator_ipam_pool_used", "Leased addresses in a range.", func(p Pool) uint64 { return p.Used })
	m.reclaimed = m.registry.Counter("weft_operator_ipam_reclaimed_total",
		"Address leases that the operator deleted, or from which it removed a dead node's holder.", "reason")
}

// SetPools replaces the pool metrics.
func (m *Metrics) SetPools(pools []Pool) { m.pools.Store(&pools) }

// Reclaimed counts a lease that the operator changed: dead_node or unclaimed.
func (m *Metrics) Reclaimed(reason string) { m.reclaimed.WithLabelValues(reason).Inc() }
