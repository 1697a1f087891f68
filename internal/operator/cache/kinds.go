// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/kube/watch"
)

// How many whole objects are in memory during a list that is not streamed.
const (
	pageSize              = 250
	resourceSlicePageSize = 50 // each has up to 128 devices
)

func (c *Cache) addKinds(f Features) {
	core := corev1.SchemeGroupVersion
	driver := v2alpha1.GroupVersion()

	c.CiliumNodes = newKind(c, f.nodeMetadata(CiliumNodeKind, "ciliumnodes"))
	c.Nodes = newKind(c, f.nodeMetadata(NodeKind, "nodes"))
	if f.IPAM || f.Placement { // for the taints and the capacity
		c.Nodes = newKind(c, config(NodeKind, "nodes", &corev1.NodeList{}, f.trimWholeNode))
	}

	pods := config(core.WithKind("Pod"), "pods", &corev1.PodList{}, f.trimPod)
	if !f.Services { // a Role is then enough
		pods.Namespace = f.Namespace
		pods.Labels = agentSelector.String()
	}
	c.Pods = newKind(c, pods)

	offers := config(resourceapi.SchemeGroupVersion.WithKind("ResourceSlice"), "resourceslices", &resourceapi.ResourceSliceList{}, trimOffer)
	offers.Page = resourceSlicePageSize
	offers.Optional = time.Minute // Kubernetes serves them since 1.34
	c.Offers = newKind(c, offers)

	c.NADs = newKind(c, config(NADKind, "network-attachment-definitions", &unstructured.UnstructuredList{}, f.NADOf))
	c.Services = newKind(c, config(core.WithKind("Service"), "services", &corev1.ServiceList{}, trimService))
	c.Slices = newKind(c, config(discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"), "endpointslices", &discoveryv1.EndpointSliceList{}, trimSlice))
	c.Leases = newKind(c, config(v1alpha1.GroupVersion().WithKind(v1alpha1.LeaseKind), v1alpha1.LeaseResource,
		&v1alpha1.AddressLeaseList{}, unmanaged[*v1alpha1.AddressLease]))
	c.NodeConfigs = newKind(c, config(driver.WithKind(v2alpha1.NodeConfigKind), v2alpha1.NodeConfigResource,
		&v2alpha1.CiliumNetworkDriverNodeConfigList{}, unmanaged[*v2alpha1.CiliumNetworkDriverNodeConfig]))
	c.ClusterConfigs = newKind(c, config(driver.WithKind(v2alpha1.ClusterConfigKind), v2alpha1.ClusterConfigResource,
		&v2alpha1.CiliumNetworkDriverClusterConfigList{}, unmanaged[*v2alpha1.CiliumNetworkDriverClusterConfig]))
}

func (f Features) nodeMetadata(kind schema.GroupVersionKind, resource string) watch.Config[*metav1.PartialObjectMetadata, Node] {
	cfg := config(kind, resource, &metav1.PartialObjectMetadataList{}, func(o *metav1.PartialObjectMetadata) *Node { return f.trimNode(o) })
	cfg.MetadataOnly = true
	return cfg
}

type pointerTo[V any] interface {
	*V
	watch.Object
}

func config[V, T any, O pointerTo[V]](kind schema.GroupVersionKind, resource string, list runtime.Object, trim func(O) *T) watch.Config[O, T] {
	return watch.Config[O, T]{What: resource, Kind: kind, Resource: resource, Object: new(V), List: list, Page: pageSize, Trim: trim, RowsOnly: true}
}
