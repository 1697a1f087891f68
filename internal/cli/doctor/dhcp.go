// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
)

// A daemonPod is a pod of one of Weft's DaemonSets.
type daemonPod struct{ namespace, name, node string }

func isUnreadyDHCP(pod *corev1.Pod) bool {
	isDaemon := pod.Labels["app.kubernetes.io/name"] == "weft" && pod.Labels["app.kubernetes.io/component"] == "dhcp"
	return isDaemon && pod.DeletionTimestamp == nil && cluster.PodCondition(pod, corev1.PodReady).Status != corev1.ConditionTrue
}

// checkDHCPDaemons reports the nodes whose DHCP daemon is not ready.
func (d *ClusterDoctor) checkDHCPDaemons(unready []daemonPod) {
	if len(unready) == 0 {
		return
	}
	var nodes []string
	for _, pod := range unready {
		nodes = append(nodes, pod.node)
	}

	needed := len(get.NeededPlugins(d.nads)["dhcp"]) > 0
	first := unready[0]
	d.AddAt(faultIf(needed), checks.Plugins, "plugin dhcp", "",
		"its daemon is not ready on "+output.Some(nodes)+", so pods there get no address by DHCP, and their leases expire",
		"unless it is just starting, see why: kubectl -n "+first.namespace+" logs "+first.name)
}
