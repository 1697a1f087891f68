// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/prom"
)

// Policy registers the drop counters. dropped is called on each scrape, and returns them by network and direction.
func (m *Metrics) Policy(dropped func() map[string][2]uint64) {
	m.registry.Read("weft_policy_dropped_packets_total", "Packets that MultiNetworkPolicies dropped, by the direction of their connection.", func(emit prom.Emit) {
		for network, packets := range dropped() {
			for _, d := range filter.Directions() {
				emit(float64(packets[d]), network, d.String())
			}
		}
	}, "network", "direction")
}
