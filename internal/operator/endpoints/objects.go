// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/service"
	"github.com/weftnet/weft/internal/tenant"
)

// Index names, besides cache.NamespaceIndex.
const (
	byNetwork = "network"
	byService = "service"
	byPodUID  = "pod"
)

func index[T any](keys func(*T) []string) cache.IndexFunc {
	return func(object any) ([]string, error) { return keys(object.(*T)), nil }
}

// indexed returns cached objects, which must not be modified.
func indexed[T any](store cache.Indexer, name, key string) (all []*T) {
	objects, _ := store.ByIndex(name, key) // fails only for an unknown index
	for _, object := range objects {
		all = append(all, object.(*T))
	}
	return all
}

// cached returns the object with a namespace/name key, or nil.
func cached[T any](store cache.Indexer, key string) *T {
	object, _, _ := store.GetByKey(key) // never fails
	t, _ := object.(*T)
	return t
}

// serviceIndexes cover only annotated Services.
func serviceIndexes() cache.Indexers {
	return cache.Indexers{
		cache.NamespaceIndex: index(func(s *corev1.Service) []string {
			if !service.Annotated(s) {
				return nil
			}
			return []string{s.Namespace}
		}),
		byNetwork: index(func(s *corev1.Service) []string {
			binding, err := service.Parse(s)
			if err != nil {
				return nil
			}
			return []string{binding.Network.String()}
		}),
	}
}

func podIndexes() cache.Indexers {
	return cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
}

func sliceIndexes() cache.Indexers {
	return cache.Indexers{byService: index(func(s *discoveryv1.EndpointSlice) []string { return []string{serviceOf(s).String()} })}
}

func serviceOf(s *discoveryv1.EndpointSlice) cache.ObjectName {
	return cache.NewObjectName(s.Namespace, s.Labels[discoveryv1.LabelServiceName])
}

func leaseIndexes() cache.Indexers {
	return cache.Indexers{byPodUID: index(func(l *v1alpha1.AddressLease) (uids []string) {
		for _, h := range l.Spec.Holders {
			uids = append(uids, h.Pod.UID)
		}
		return uids
	})}
}

func identity(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion()}
}

func trimService(s *corev1.Service) *corev1.Service {
	if !service.Annotated(s) {
		return &corev1.Service{ObjectMeta: identity(s)}
	}
	s.ManagedFields = nil
	return s
}

func trimSlice(s *discoveryv1.EndpointSlice) *discoveryv1.EndpointSlice {
	s.ManagedFields = nil
	return s
}

func trimNode(n *corev1.Node) *corev1.Node {
	small := &corev1.Node{ObjectMeta: identity(n)}
	small.Labels = map[string]string{corev1.LabelTopologyZone: n.Labels[corev1.LabelTopologyZone]}
	return small
}

// trimPod keeps what the reconciler reads. A pod that can be no endpoint keeps only its identity.
func trimPod(p *corev1.Pod) *corev1.Pod {
	small := &corev1.Pod{ObjectMeta: identity(p)}
	if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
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

func trimLease(u *unstructured.Unstructured) *v1alpha1.AddressLease {
	var whole v1alpha1.AddressLease
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &whole) // the CRD's schema has checked it
	return &v1alpha1.AddressLease{ObjectMeta: identity(u), Spec: whole.Spec}
}

func nadResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "k8s.cni.cncf.io", Version: "v1", Resource: "network-attachment-definitions"}
}

// network is what is cached of a NAD.
type network struct {
	metav1.ObjectMeta

	rules tenant.Rules
	// subnets hold all addresses that the network's IPAM assigns. Nil means that they are unknown, as with DHCP.
	subnets []netip.Prefix
}

func trimNAD(u *unstructured.Unstructured) *network {
	config, _, _ := unstructured.NestedString(u.Object, "spec", "config")
	return &network{ObjectMeta: identity(u), rules: tenant.RulesOf(u.GetAnnotations()), subnets: subnetsOf(config)}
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
