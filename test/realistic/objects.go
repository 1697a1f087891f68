// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package realistic generates pods, nodes and Services of the sizes that real clusters have, and whole clusters of them.
//
// Pod, Node and Service add to what a test has set. Their results share memory, so copy one before you change what
// was added.
package realistic

import (
	"cmp"
	"crypto/sha256"
	_ "embed" // the models
	"encoding/json"
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/kube/kubetest"
)

var (
	//go:embed pod.yaml
	podYAML []byte
	//go:embed node.yaml
	nodeYAML []byte
)

var modelPod = sync.OnceValue(func() *corev1.Pod {
	pod := parse[corev1.Pod](podYAML)
	pod.ManagedFields = managedFields(pod, "kube-controller-manager")
	return pod
})

var modelNode = sync.OnceValue(func() *corev1.Node {
	const maxImages = 50 // that a kubelet reports
	node := parse[corev1.Node](nodeYAML)
	for i := range maxImages {
		name := fmt.Sprint("registry.example/shop/service-", i)
		digest := fmt.Sprintf("%s@sha256:%x", name, sha256.Sum256([]byte(name)))
		node.Status.Images = append(node.Status.Images, corev1.ContainerImage{Names: []string{digest, name + ":4.18.2"}, SizeBytes: 150e6})
	}
	node.ManagedFields = managedFields(node, "kubelet")
	return node
})

var modelService = sync.OnceValue(func() *corev1.Service {
	service := parse[corev1.Service]([]byte(`
metadata: {annotations: {meta.helm.sh/release-name: checkout-production, meta.helm.sh/release-namespace: shop}}
spec: {ports: [{name: http, port: 80, targetPort: http, protocol: TCP}, {name: metrics, port: 9090, targetPort: metrics, protocol: TCP}]}`))
	service.Labels = modelPod().Labels
	service.ManagedFields = managedFields(service, "helm")
	return service
})

func parse[T any](text []byte) *T {
	object := new(T)
	if err := yaml.Unmarshal(text, object); err != nil {
		panic(err) // the text is a constant
	}
	return object
}

// Pod grows a pod to about 14 KB of JSON. It is running and ready, unless it has a phase.
func Pod(pod *corev1.Pod) *corev1.Pod {
	model := modelPod()
	addMetadata(&pod.ObjectMeta, &model.ObjectMeta)
	pod.Spec.Containers = append(pod.Spec.Containers, model.Spec.Containers...)
	pod.Spec.Tolerations = append(pod.Spec.Tolerations, model.Spec.Tolerations...)
	pod.Spec.Volumes = append(pod.Spec.Volumes, model.Spec.Volumes...)
	pod.Spec.ServiceAccountName = cmp.Or(pod.Spec.ServiceAccountName, "default") // for the token in a volume

	if pod.Status.Phase == "" {
		pod.Status.Phase = model.Status.Phase
		pod.Status.Conditions = model.Status.Conditions
		pod.Status.ContainerStatuses = model.Status.ContainerStatuses
	}
	return pod
}

// Node grows a node to about 13 KB of JSON. Of its status, it keeps only the addresses.
func Node(node *corev1.Node) *corev1.Node {
	model := modelNode()
	addMetadata(&node.ObjectMeta, &model.ObjectMeta)
	node.Labels[corev1.LabelHostname] = node.Name

	addresses := node.Status.Addresses
	node.Status = model.Status
	node.Status.Addresses = addresses
	return node
}

// Service grows a Service to about 1.3 KB of JSON.
func Service(service *corev1.Service) *corev1.Service {
	model := modelService()
	addMetadata(&service.ObjectMeta, &model.ObjectMeta)
	if service.Spec.Ports == nil {
		service.Spec.Ports = model.Spec.Ports
	}
	return service
}

func addMetadata(own, model *metav1.ObjectMeta) {
	own.Labels = labels.Merge(model.Labels, own.Labels)
	own.Annotations = labels.Merge(model.Annotations, own.Annotations)
	own.ManagedFields = model.ManagedFields
}

// Serve makes a server send its pods, nodes and Services with real sizes.
func Serve(server *kubetest.Server) {
	server.Expand("pods", expander(Pod))
	server.Expand("nodes", expander(Node))
	server.Expand("services", expander(Service))
}

func expander[M kubetest.Message](grow func(M) M) kubetest.Expander {
	return func(stored []byte) kubetest.Message {
		var object M
		if err := json.Unmarshal(stored, &object); err != nil {
			panic(err) // the test has stored an invalid object
		}
		return grow(object)
	}
}
