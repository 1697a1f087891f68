// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package service

import (
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// proxyNameLabel makes kube-proxy leave a Service to another proxy.
const proxyNameLabel = "service.kubernetes.io/service-proxy-name"

// Unreachable returns a problem if kube-proxy sends the traffic of s to pods that their node cannot reach.
// plugin is the result of validate.HidingPlugin for its network.
func Unreachable(s *corev1.Service, plugin string) *Problem {
	_, otherProxy := s.Labels[proxyNameLabel]
	if plugin == "" || otherProxy || s.Spec.ClusterIP == corev1.ClusterIPNone {
		return nil
	}
	return problem("spec.clusterIP", "a cluster IP or node port works only if the nodes have a route to the pods, and %s hides a pod from its node; "+
		"delete the Service and create it again with clusterIP: None", plugin)
}

// ManagedBy is the managed-by label of the operator's EndpointSlices. deploy/services/policy.yaml limits
// the operator to it.
const ManagedBy = "endpoints.weftnet.github.io"

// IsLeftover reports whether a slice adds endpoints of another manager to its Service. Kubernetes stops updating
// its slice when a Service's selector is removed, and mirrors the Service's Endpoints into another. An earlier
// controller for secondary networks leaves its slices too.
func IsLeftover(slice *discoveryv1.EndpointSlice) bool {
	return len(slice.Endpoints) > 0 && slice.Labels[discoveryv1.LabelServiceName] != "" && slice.Labels[discoveryv1.LabelManagedBy] != ManagedBy
}

// Leftover describes the slice of that name, for which IsLeftover holds.
func Leftover(slice string) *Problem {
	return problem(NetworkField, "EndpointSlice %s is from another manager, such as an earlier spec.selector, and its addresses are published too; "+
		"delete the Service and create it again, and delete the slice if it remains", slice)
}
