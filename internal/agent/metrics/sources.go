// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"strings"
	"time"

	"github.com/weftnet/weft/internal/prom"
)

// Sources are callbacks for values that other components keep. They must be safe for concurrent use.
type Sources struct {
	// CacheAge returns the time since the last API server response, or false if there was none.
	CacheAge func() (time.Duration, bool)
	// Records counts attachment records by state.
	Records func() map[string]int
	// Reconcile returns the number of pods waiting for network-status and the longest wait.
	Reconcile func() (pending int, oldest time.Duration)
	// StatusWrites counts network-status writes by outcome.
	StatusWrites func() map[string]uint64
	// Orphans counts cleanup attempts by outcome.
	Orphans func() map[string]uint64
	// Plugs counts hot-plug attempts by outcome.
	Plugs func() map[string]uint64
	// Unattached counts the pods that run without the networks they request.
	Unattached func() int
	// Lost counts the interfaces that running pods lack now, and those they have ever lost.
	Lost func() (now int, total uint64)
	// APIRequests counts API requests by "verb resource".
	APIRequests func() map[string]uint64
	// Published reports whether the conflist is in place, and Restored how often it was restored.
	CNIDisabled bool
	Published   func() bool
	Restored    func() uint64
	Ready       func() bool
}

// Observe registers the metrics that are read from src on each scrape.
func (m *Metrics) Observe(src Sources) {
	read := m.registry.Read
	read("weft_cache_age_seconds", "Time since the last response from the API server.", func(emit prom.Emit) {
		if age, ok := src.CacheAge(); ok {
			emit(age.Seconds())
		}
	})
	read("weft_records", "Attachment records on this node.", byLabel(src.Records), "state")

	read("weft_reconcile_pending", "Pods waiting for a network-status update.",
		func(emit prom.Emit) { n, _ := src.Reconcile(); emit(float64(n)) })
	read("weft_reconcile_lag_seconds", "Longest current wait for a network-status update.",
		func(emit prom.Emit) { _, oldest := src.Reconcile(); emit(oldest.Seconds()) })
	read("weft_status_writes_total", "Writes of network-status.", byLabel(src.StatusWrites), "outcome")

	read("weft_orphans_total", "Attempts to clean up sandboxes that never received a CNI DEL.", byLabel(src.Orphans), "outcome")
	read("weft_hotplug_total", "Number of attempts to apply a changed networks annotation to a running pod.", byLabel(src.Plugs), "outcome")
	read("weft_unattached_pods", "Running pods that request networks and that neither Weft nor Multus attached.",
		func(emit prom.Emit) { emit(float64(src.Unattached())) })
	read("weft_lost_interfaces", "Secondary interfaces that running pods have lost and not got back.",
		func(emit prom.Emit) { n, _ := src.Lost(); emit(float64(n)) })
	read("weft_interface_losses_total", "Times a running pod lost a secondary interface.",
		func(emit prom.Emit) { _, n := src.Lost(); emit(float64(n)) })

	read("weft_apiserver_requests_total", "Requests to the API server.", func(emit prom.Emit) {
		for request, n := range src.APIRequests() {
			verb, resource, _ := strings.Cut(request, " ")
			emit(float64(n), verb, resource)
		}
	}, "verb", "resource")
	if !src.CNIDisabled { // a 0 would raise an alert
		read("weft_conf_published", "1 when the node's CNI configuration is published.", func(emit prom.Emit) { emit(truth(src.Published())) })
	}
	read("weft_conf_restored_total", "Times the CNI configuration was restored after another program changed or removed it.",
		func(emit prom.Emit) { emit(float64(src.Restored())) })
	read("weft_ready", "1 when the agent is ready.", func(emit prom.Emit) { emit(truth(src.Ready())) })
}

// byLabel emits one series for each key of counts.
func byLabel[N int | uint64](counts func() map[string]N) func(prom.Emit) {
	return func(emit prom.Emit) {
		for label, n := range counts() {
			emit(float64(n), label)
		}
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
