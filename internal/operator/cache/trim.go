// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	ctrlcache "sigs.k8s.io/controller-runtime/pkg/cache"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/service"
	"github.com/weftnet/weft/internal/tenant"
)

// agentSelector matches the labels of the agents' pods.
var agentSelector = labels.SelectorFromSet(labels.Set{"app.kubernetes.io/name": "weft", "app.kubernetes.io/component": "agent"})

// Node is what is cached of a Node or CiliumNode.
type Node struct {
	metav1.ObjectMeta // with the labels that the enabled components read

	OutOfService bool // the node has that taint; known only with Features.IPAM
}

// NAD is what is cached of a NetworkAttachmentDefinition.
type NAD struct {
	metav1.ObjectMeta // with annotations only for Features.Placement

	Rules tenant.Rules
	// Subnets hold all addresses that the network's IPAM assigns. Nil means that they are unknown, as with
	// DHCP or without Features.Services.
	Subnets []netip.Prefix
}

// trim returns what is cached of an object. client-go may pass it its own result again.
func (f Features) trim(object any) (any, error) {
	switch o := object.(type) {
	case *corev1.Node:
		return f.trimNode(o, o.Spec.Taints), nil
	case *metav1.PartialObjectMetadata:
		if o.Kind == NADKind.Kind {
			return f.trimNAD(o, ""), nil
		}
		return f.trimNode(o, nil), nil
	case *unstructured.Unstructured:
		config, _, _ := unstructured.NestedString(o.Object, "spec", "config")
		return f.trimNAD(o, config), nil
	case *corev1.Pod:
		return f.trimPod(o), nil
	case *corev1.Service:
		if !service.Annotated(o) {
			return &corev1.Service{ObjectMeta: identity(o)}, nil
		}
	}
	return ctrlcache.TransformStripManagedFields()(object)
}

func identity(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion()}
}

func (f Features) trimNode(o metav1.Object, taints []corev1.Taint) *Node {
	n := &Node{ObjectMeta: identity(o)}
	n.OutOfService = slices.ContainsFunc(taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
	switch {
	case f.NetworkDriver: // a selector may name any label
		n.Labels = o.GetLabels()
	case f.Services || f.Placement:
		n.Labels = map[string]string{}
		for key, value := range o.GetLabels() {
			if key == corev1.LabelTopologyZone || strings.HasPrefix(key, hostlink.LabelPrefix) {
				n.Labels[key] = value
			}
		}
	}
	return n
}

// trimPod keeps the service account only of the agents' pods, which also keep their reports.
func (f Features) trimPod(p *corev1.Pod) *corev1.Pod {
	small := endpointFields(p)
	if f.Placement && p.Namespace == f.Namespace && agentSelector.Matches(labels.Set(p.Labels)) {
		small.Labels, small.Annotations, small.CreationTimestamp = p.Labels, p.Annotations, p.CreationTimestamp
		small.Spec.NodeName, small.Spec.ServiceAccountName, small.Status.Phase = p.Spec.NodeName, p.Spec.ServiceAccountName, p.Status.Phase
	}
	return small
}

// endpointFields returns the fields of a pod that the EndpointSlice reconciler reads. A finished pod is
// never an endpoint, so it keeps only its identity.
func endpointFields(p *corev1.Pod) *corev1.Pod {
	small := &corev1.Pod{ObjectMeta: identity(p)}
	if facts.Finished(p.Status.Phase) {
		return small
	}
	small.Labels, small.CreationTimestamp, small.DeletionTimestamp = p.Labels, p.CreationTimestamp, p.DeletionTimestamp
	if status, ok := p.Annotations[plan.StatusAnnotation]; ok {
		small.Annotations = map[string]string{plan.StatusAnnotation: status}
	}
	small.Spec = corev1.PodSpec{NodeName: p.Spec.NodeName, Hostname: p.Spec.Hostname, Subdomain: p.Spec.Subdomain}
	var named []corev1.ContainerPort
	for i, container := range slices.Concat(p.Spec.Containers, p.Spec.InitContainers) {
		if i < len(p.Spec.Containers) || container.RestartPolicy != nil { // a sidecar's ports count too
			named = append(named, slices.DeleteFunc(container.Ports, func(port corev1.ContainerPort) bool { return port.Name == "" })...)
		}
	}
	if len(named) > 0 {
		small.Spec.Containers = []corev1.Container{{Ports: named}}
	}
	for _, condition := range p.Status.Conditions {
		if condition.Type == corev1.PodReady {
			small.Status.Conditions = []corev1.PodCondition{{Type: condition.Type, Status: condition.Status}}
		}
	}
	return small
}

func (f Features) trimNAD(o metav1.Object, config string) *NAD {
	annotations := o.GetAnnotations()
	n := &NAD{ObjectMeta: identity(o), Rules: tenant.RulesOf(annotations), Subnets: subnetsOf(config)}
	if f.Placement {
		delete(annotations, corev1.LastAppliedConfigAnnotation)
		n.Annotations = annotations
	}
	return n
}

// addressing has the keys that name subnets in an ipam section of host-local, whereabouts or weft-ipam.
type addressing struct {
	Range, Subnet, Address string
	IPRanges, Addresses    []addressing
	Ranges                 [][]addressing
}

func (a addressing) subnets() (all []netip.Prefix) {
	for _, text := range []string{a.Range, a.Subnet, a.Address} {
		if subnet, err := netip.ParsePrefix(text[strings.LastIndexByte(text, '-')+1:]); err == nil { // also FIRST-LAST/BITS
			all = append(all, subnet)
		}
	}
	for _, inner := range slices.Concat(a.IPRanges, a.Addresses, slices.Concat(a.Ranges...)) {
		all = append(all, inner.subnets()...)
	}
	return all
}

func subnetsOf(config string) (all []netip.Prefix) {
	type plugin struct {
		IPAM struct {
			addressing

			Type string
		}
		Plugins []plugin
	}
	var top plugin
	_ = json.Unmarshal([]byte(config), &top) // no pod attaches to an invalid network
	for _, p := range append(top.Plugins, top) {
		switch p.IPAM.Type {
		case "host-local", "whereabouts", "weft-ipam":
			all = append(all, p.IPAM.subnets()...)
		case "":
		default:
			return nil
		}
	}
	return all
}
