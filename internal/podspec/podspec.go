// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package podspec has the rules about a pod's spec that the agent, the operator and the CLI share.
package podspec

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/weftnet/weft/internal/facts"
)

// Running returns the containers, followed by the sidecars. The elements point into spec.
func Running(spec *corev1.PodSpec) []*corev1.Container {
	var all []*corev1.Container
	for i := range spec.Containers {
		all = append(all, &spec.Containers[i])
	}
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; facts.IsSidecar(c.RestartPolicy) {
			all = append(all, c)
		}
	}
	return all
}

// Requests reports whether a container or a sidecar requests a resource. Other init containers do not count:
// the kubelet passes their devices on, but only to a container with a request of its own.
func Requests(spec *corev1.PodSpec, resource corev1.ResourceName) bool {
	return slices.ContainsFunc(Running(spec), func(c *corev1.Container) bool {
		_, limited := c.Resources.Limits[resource]
		_, requested := c.Resources.Requests[resource]
		return limited || requested
	})
}

// ParseNodeSelector returns the label that a NAD's nodeSelector annotation adds to a pod's nodeSelector.
// ok is false unless the annotation is one label, as KEY=VALUE or KEY.
func ParseNodeSelector(annotation string) (key, value string, ok bool) {
	key, value, _ = strings.Cut(annotation, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(value)
	return key, value, len(content.IsLabelKey(key)) == 0 && len(content.IsLabelValue(value)) == 0
}
