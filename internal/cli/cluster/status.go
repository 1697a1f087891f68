// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/kube/podsandbox"
)

// StaleStatus returns why a pod's network-status does not describe its interfaces, or "".
func StaleStatus(pod *corev1.Pod) string {
	entries, _ := netstatus.Parse(pod.Annotations) // a malformed annotation has none
	// A pod that started before Weft has entries only for networks that were hot-plugged.
	hasPrimary := slices.ContainsFunc(entries, func(e netstatus.Entry) bool { return e.Default })
	switch ip := podsandbox.IP(pod); {
	case len(entries) == 0:
	case pod.Status.Phase == corev1.PodPending && !podsandbox.Exists(pod):
		return "the kubelet reports no sandbox yet, which is normal during an image pull"
	case pod.Status.Phase != "" && !podsandbox.Exists(pod): // a manifest has no phase
		return "the kubelet reports no sandbox, so network-status is not current"
	case ip != "" && hasPrimary && !netstatus.Describes(entries, ip):
		return "network-status lacks the pod's address " + ip + ", so it remains from an earlier start or from another pod"
	}
	return ""
}
