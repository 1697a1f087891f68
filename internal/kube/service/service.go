// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package service parses the annotations that put a Service on a secondary network.
//
// The operator and lint share it, so that they reject and warn about the same Services.
package service

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Annotations of a Service.
const (
	NetworkAnnotation  = "k8s.v1.cni.cncf.io/service-network"
	SelectorAnnotation = "weftnet.github.io/selector"
)

// maxSelector bounds the cost of matching a pod.
const maxSelector = 4096

// Binding says which addresses are a Service's endpoints: those that the selected pods have on the NAD.
type Binding struct {
	Network  types.NamespacedName
	Selector labels.Selector
}

// Annotated reports whether s has either annotation.
func Annotated(s *corev1.Service) bool {
	_, network := s.Annotations[NetworkAnnotation]
	_, selector := s.Annotations[SelectorAnnotation]
	return network || selector
}

// Problem is a mistake in a field of a Service.
type Problem struct{ Field, Text string }

func (p *Problem) Error() string { return p.Field + ": " + p.Text }

func problem(field, format string, args ...any) *Problem {
	return &Problem{field, fmt.Sprintf(format, args...)}
}

// The annotations as fields.
const (
	NetworkField  = "annotation " + NetworkAnnotation
	selectorField = "annotation " + SelectorAnnotation
)

// Parse returns the binding of an annotated Service, or why it has none.
func Parse(s *corev1.Service) (Binding, *Problem) {
	ref := strings.TrimSpace(s.Annotations[NetworkAnnotation])
	pods := strings.TrimSpace(s.Annotations[SelectorAnnotation])
	network := types.NamespacedName{Namespace: s.Namespace, Name: ref}
	if namespace, name, qualified := strings.Cut(ref, "/"); qualified {
		network = types.NamespacedName{Namespace: namespace, Name: name}
	}
	switch {
	case ref == "":
		return Binding{}, problem(NetworkField, "is missing; set it to the NAD's name or namespace/name")
	case len(validation.IsDNS1123Label(network.Namespace))+len(validation.IsDNS1123Subdomain(network.Name)) > 0:
		return Binding{}, problem(NetworkField, "%.100q is not one NAD's name or namespace/name", ref)
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		return Binding{}, problem("spec.type", "an ExternalName Service has no endpoints; remove the type and externalName")
	case len(s.Spec.Selector) > 0:
		return Binding{}, problem("spec.selector",
			"makes Kubernetes publish the pods' primary addresses; delete the Service and create it again with only the annotation %s", SelectorAnnotation)
	case pods == "":
		return Binding{}, problem(selectorField, "is missing; set it to a label selector such as app=db")
	case len(pods) > maxSelector:
		return Binding{}, problem(selectorField, "has %d bytes, at most %d are allowed; give the pods a common label", len(pods), maxSelector)
	}
	selector, err := labels.Parse(pods)
	if err != nil {
		return Binding{}, problem(selectorField, "%.100q is not a label selector such as app=db,tier!=test", pods)
	}
	return Binding{network, selector}, nil
}
