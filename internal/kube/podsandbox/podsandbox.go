// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package podsandbox decides whether a pod has a sandbox now.
//
// A pod's phase, address and network-status can remain from an earlier sandbox, as after a reboot of its node.
package podsandbox

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Exists reports whether the kubelet reports a sandbox. Older kubelets do so only after the image pull.
func Exists(pod *corev1.Pod) bool {
	i := slices.IndexFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReadyToStartContainers })
	if i >= 0 {
		return pod.Status.Conditions[i].Status == corev1.ConditionTrue
	}
	return pod.Status.Phase == corev1.PodRunning || pod.Status.PodIP != ""
}

// IP returns the pod's primary address, or "" if that remains from an earlier sandbox.
func IP(pod *corev1.Pod) string {
	if !Exists(pod) {
		return ""
	}
	return pod.Status.PodIP
}
