// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/cni/validate"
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
	meta := child(o.Node, "metadata")
	s := &networkService{source: o}
	s.Namespace, s.Name = cmp.Or(textAt(meta, "namespace"), namespace, "default"), textAt(meta, "name")
	s.Labels, s.Annotations = stringMap(child(meta, "labels")), stringMap(child(meta, "annotations"))
	s.Spec.Selector = stringMap(child(o.Node, "spec", "selector"))
	s.Spec.ClusterIP = textAt(o.Node, "spec", "clusterIP")
	s.Spec.Type = corev1.ServiceType(textAt(o.Node, "spec", "type"))
	if !service.Annotated(&s.Service) {
		return nil
	}
	return s
}

func (s *networkService) object() string { return "Service " + s.Namespace + "/" + s.Name }

func stringMap(n *yaml.Node) map[string]string {
	all := map[string]string{}
	for key, value := range pairs(n) {
		all[key.Value] = scalar(value)
	}
	return all
}

// noteSlice remembers an EndpointSlice that another manager wrote for a Service.
func (w *World) noteSlice(o manifests.Object) {
	if o.Kind != "EndpointSlice" {
		return
	}
	meta := child(o.Node, "metadata")
	slice := &discoveryv1.EndpointSlice{}
	slice.Labels = stringMap(child(meta, "labels"))
	if endpoints := child(o.Node, "endpoints"); endpoints != nil && len(endpoints.Content) > 0 {
		slice.Endpoints = []discoveryv1.Endpoint{{}}
	}
	if service.IsLeftover(slice) {
		namespace := cmp.Or(textAt(meta, "namespace"), w.Set.Namespace, "default")
		w.selectorSlices[namespace+"/"+slice.Labels[discoveryv1.LabelServiceName]] = textAt(meta, "name")
	}
}

func (w *World) checkServices() (found []Finding) {
	for _, s := range w.services {
		add := func(id rule.ID, p *service.Problem) {
			if p != nil {
				found = append(found, locateIn(s.source, id.At(s.object(), p.Field, p.Text)))
			}
		}
		binding, problem := service.Parse(&s.Service)
		if problem != nil {
			add(rule.InvalidService, problem)
			continue
		}
		nad := w.Set.NAD(plan.NADRef(binding.Network))
		if !nad.Found {
			add(rule.MissingNetwork, &service.Problem{Field: service.NetworkField, Text: nadKind + " " + binding.Network.String() + " does not exist"})
		}
		add(rule.UnreachableClusterIP, service.Unreachable(&s.Service, validate.HidingPlugin(nad.Config)))
		add(rule.UnverifiedServiceAddress, w.unverifiedAddress(s, binding, nad.Config))
		if slice, ok := w.selectorSlices[s.Namespace+"/"+s.Name]; ok {
			add(rule.LeftoverEndpoints, service.Leftover(slice))
		}
	}
	return found
}
