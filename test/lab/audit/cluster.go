// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"context"
	"encoding/json"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
)

// Objects is what the API server says about one namespace.
type Objects struct {
	Pods   []corev1.Pod
	Slices []discoveryv1.EndpointSlice
	Events []corev1.Event // Weft's warnings
	Leases []Lease
	Claims []Claim
}

// Lease is an AddressLease.
type Lease struct {
	Metadata struct{ Labels, Annotations map[string]string }
	Spec     struct {
		Space   string
		Address netip.Addr
		Claim   Reference
		Holders []Holder
	}
}

// Reserved reports whether the lease only keeps an address that a workload has requested.
func (l Lease) Reserved() bool {
	return len(l.Spec.Holders) == 0 && l.Metadata.Annotations["weftnet.github.io/released-at"] != ""
}

// ReadLeases reads all leases.
func ReadLeases(ctx context.Context, kube *kubernetes.Clientset) ([]Lease, error) {
	return list[Lease](ctx, kube, "/apis/weftnet.github.io/v1alpha1/addressleases")
}

// Holder is an interface that a lease names.
type Holder struct {
	Node, Interface string
	Pod             Reference
}

// Reference names an object.
type Reference struct {
	Name string
	UID  types.UID
}

// Claim is an IPAMClaim.
type Claim struct {
	Metadata Reference
	Spec     struct{ Network string }
	Status   struct{ IPs []netip.Prefix }
}

// ReadObjects reads a namespace's objects, and all leases.
func ReadObjects(ctx context.Context, kube *kubernetes.Clientset, namespace string) (Objects, error) {
	pods, err := kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return Objects{}, err
	}
	endpoints, err := kube.DiscoveryV1().EndpointSlices(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return Objects{}, err
	}
	events, err := kube.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{FieldSelector: "source=weft,type=Warning"})
	if err != nil {
		return Objects{}, err
	}
	o := Objects{Pods: pods.Items, Slices: endpoints.Items, Events: events.Items}
	if o.Leases, err = ReadLeases(ctx, kube); err != nil {
		return Objects{}, err
	}
	o.Claims, err = list[Claim](ctx, kube, "/apis/k8s.cni.cncf.io/v1alpha1/namespaces/"+namespace+"/ipamclaims")
	return o, err
}

func list[T any](ctx context.Context, kube *kubernetes.Clientset, path string) ([]T, error) {
	body, err := kube.RESTClient().Get().AbsPath(path).DoRaw(ctx)
	if err != nil {
		return nil, err
	}
	var all struct{ Items []T }
	err = json.Unmarshal(body, &all)
	return all.Items, err
}
