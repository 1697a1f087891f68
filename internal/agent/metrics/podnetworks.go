// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/prom"
)

// maxLabel exceeds the length of a NAD's namespace/name.
const maxLabel = 512

// PodNetworks registers pod_network_name_info. Its name, labels and value are those of OpenShift's
// network-metrics-daemon, so that existing queries work.
//
// A pod's author can edit network-status, so the number and size of its series are limited. A join
// fails if an interface has two, so the first entry wins.
func (m *Metrics) PodNetworks(pods func() []*informers.Pod) {
	m.registry.Read("pod_network_name_info", "Always 0; the labels name the network of each pod interface.", func(emit prom.Emit) {
		for _, pod := range pods() {
			entries, err := netstatus.Parse(pod.Annotations)
			if err != nil {
				continue
			}
			seen := map[string]bool{"": true}
			for _, e := range entries[:min(len(entries), 1+plan.MaxNetworks)] {
				if !seen[e.Interface] && len(e.Name)+len(e.Interface) <= maxLabel {
					seen[e.Interface] = true
					emit(0, pod.Namespace, pod.Name, e.Interface, e.Name)
				}
			}
		}
	}, "namespace", "pod", "interface", "network_name")
}
