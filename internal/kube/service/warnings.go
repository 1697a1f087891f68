// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// proxyNameLabel makes kube-proxy leave a Service to another proxy.
const proxyNameLabel = "service.kubernetes.io/service-proxy-name"

// Unreachable returns an error if kube-proxy sends the traffic of s to pods that their node cannot reach.
// plugin is the result of validate.HidingPlugin for its network.
func Unreachable(s *corev1.Service, plugin string) error {
	_, otherProxy := s.Labels[proxyNameLabel]
	if plugin == "" || otherProxy || s.Spec.ClusterIP == corev1.ClusterIPNone {
		return nil
	}
	return fmt.Errorf("spec.clusterIP: a cluster IP or node port works only if the nodes have a route to the pods, and %s hides a pod from its node; "+
		"delete the Service and create it again with clusterIP: None", plugin)
}

// FromSelector reports whether Kubernetes wrote a slice with endpoints for a Service's spec.selector. It
// stops updating such a slice when the selector is removed, and mirrors the Service's Endpoints into
// another. The mirror of Endpoints that a user wrote refers to no pod.
func FromSelector(slice *discoveryv1.EndpointSlice) bool {
	switch manager := slice.Labels[discoveryv1.LabelManagedBy]; {
	case len(slice.Endpoints) == 0:
		return false
	case manager == "endpointslicemirroring-controller.k8s.io":
		return slice.Endpoints[0].TargetRef != nil
	default:
		return manager == "endpointslice-controller.k8s.io"
	}
}

// Leftover describes the slice of that name, for which FromSelector holds.
func Leftover(slice string) error {
	return fmt.Errorf("spec.selector: was removed, but EndpointSlice %s still has the primary addresses that it selected; delete the Service and create it again", slice)
}
