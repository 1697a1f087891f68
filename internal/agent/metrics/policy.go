// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/prom"
)

// Policy registers the metrics of policies. Each scrape calls both functions. dropped returns the counters by
// network and direction.
func (m *Metrics) Policy(dropped func() map[string][2]uint64, unenforced func() int) {
	m.registry.Read("weft_policy_unenforced_pods", "Running pods that are not filtered as their MultiNetworkPolicies ask.", func(emit prom.Emit) {
		emit(float64(unenforced()))
	})
	m.registry.Read("weft_policy_dropped_packets_total", "Packets that MultiNetworkPolicies dropped, by the direction of their connection.", func(emit prom.Emit) {
		for network, packets := range dropped() {
			for _, d := range filter.Directions() {
				emit(float64(packets[d]), network, d.String())
			}
		}
	}, "network", "direction")
}
