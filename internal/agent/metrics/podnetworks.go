// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"encoding/json"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/informers"
)

// podNetworks collects pod_network_name_info. Its name, labels and value are those of OpenShift's
// network-metrics-daemon, so that existing queries work.
type podNetworks struct {
	pods func() []*informers.Pod
	desc *prometheus.Desc
}

func newPodNetworks(pods func() []*informers.Pod) *podNetworks {
	return &podNetworks{pods, prometheus.NewDesc("pod_network_name_info",
		"Always 0; the labels name the network of each pod interface.", []string{"namespace", "pod", "interface", "network_name"}, nil)}
}

// Describe implements prometheus.Collector.
func (n *podNetworks) Describe(ch chan<- *prometheus.Desc) { ch <- n.desc }

// maxLabel exceeds the length of a NAD's namespace/name.
const maxLabel = 512

// Collect implements prometheus.Collector. A pod's author can edit network-status, so the number and
// size of its series are limited. A join fails if an interface has two, so the first entry wins.
func (n *podNetworks) Collect(ch chan<- prometheus.Metric) {
	for _, pod := range n.pods() {
		var entries []struct{ Name, Interface string }
		if json.Unmarshal([]byte(pod.Annotations[plan.StatusAnnotation]), &entries) != nil {
			continue
		}
		seen := map[string]bool{"": true}
		for _, e := range entries[:min(len(entries), 1+plan.MaxNetworks)] {
			if !seen[e.Interface] && len(e.Name)+len(e.Interface) <= maxLabel {
				seen[e.Interface] = true
				ch <- prometheus.MustNewConstMetric(n.desc, prometheus.GaugeValue, 0, pod.Namespace, pod.Name, e.Interface, e.Name)
			}
		}
	}
}
