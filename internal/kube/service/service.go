// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package service parses the annotations that put a Service on a secondary network.
//
// The operator and lint share it, so that they reject and warn about the same Services.
package service

import (
	"errors"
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

// Parse returns the binding of an annotated Service. An error names the field.
func Parse(s *corev1.Service) (Binding, error) {
	ref, pods := strings.TrimSpace(s.Annotations[NetworkAnnotation]), strings.TrimSpace(s.Annotations[SelectorAnnotation])
	namespace, name, qualified := strings.Cut(ref, "/")
	if !qualified {
		namespace, name = s.Namespace, ref
	}
	var selector labels.Selector
	var err error
	switch {
	case ref == "":
		err = fmt.Errorf("annotation %s: is missing; set it to the NAD's name or namespace/name", NetworkAnnotation)
	case len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) > 0:
		err = fmt.Errorf("annotation %s: %.100q is not one NAD's name or namespace/name", NetworkAnnotation, ref)
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		err = errors.New("spec.type: an ExternalName Service has no endpoints; remove the type and externalName")
	case len(s.Spec.Selector) > 0:
		err = fmt.Errorf("spec.selector: makes Kubernetes publish the pods' primary addresses; delete the Service and create it again with only the annotation %s", SelectorAnnotation)
	case pods == "":
		err = fmt.Errorf("annotation %s: is missing; set it to a label selector such as app=db", SelectorAnnotation)
	case len(pods) > maxSelector:
		err = fmt.Errorf("annotation %s: has %d bytes, at most %d are allowed; give the pods a common label", SelectorAnnotation, len(pods), maxSelector)
	default:
		if selector, err = labels.Parse(pods); err != nil {
			err = fmt.Errorf("annotation %s: %.100q is not a label selector such as app=db,tier!=test", SelectorAnnotation, pods)
		}
	}
	return Binding{types.NamespacedName{Namespace: namespace, Name: name}, selector}, err
}
