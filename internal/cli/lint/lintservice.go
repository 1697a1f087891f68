// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/kube/service"
	"github.com/weftnet/weft/internal/rule"
)

// networkService is a Service that has an annotation of a secondary network.
type networkService struct {
	corev1.Service

	source manifests.Object
}

// newNetworkService returns nil for any other object. namespace is the default.
func newNetworkService(o manifests.Object, namespace string) *networkService {
	if o.Kind != "Service" {
		return nil
	}
	meta, s := child(o.Node, "metadata"), &networkService{source: o}
	s.Namespace, s.Name = cmp.Or(scalar(child(meta, "namespace")), namespace, "default"), scalar(child(meta, "name"))
	s.Annotations, s.Spec.Selector = map[string]string{}, map[string]string{}
	for key, value := range pairs(child(meta, "annotations")) {
		s.Annotations[key.Value] = scalar(value)
	}
	for key, value := range pairs(child(o.Node, "spec", "selector")) {
		s.Spec.Selector[key.Value] = scalar(value)
	}
	if s.Spec.Type = corev1.ServiceType(scalar(child(o.Node, "spec", "type"))); !service.Annotated(&s.Service) {
		return nil
	}
	return s
}

func (s *networkService) object() string { return "Service " + s.Namespace + "/" + s.Name }

func (w *World) checkServices() (found []Finding) {
	for _, s := range w.services {
		var f rule.Finding
		if binding, err := service.Parse(&s.Service); err != nil {
			field, text, _ := strings.Cut(err.Error(), ": ")
			f = rule.InvalidService.At(s.object(), field, text)
		} else if !w.Set.NAD(plan.NADRef(binding.Network)).Found {
			f = rule.MissingNetwork.At(s.object(), "annotation "+service.NetworkAnnotation, "NetworkAttachmentDefinition "+binding.Network.String()+" does not exist")
		} else {
			continue
		}
		line := fieldLine(s.source.Node, strings.Replace(f.Field, "annotation ", "metadata.annotations.", 1))
		found = append(found, newFinding(f, &Source{File: s.source.Place.File, Line: s.source.Offset + line}))
	}
	return found
}
