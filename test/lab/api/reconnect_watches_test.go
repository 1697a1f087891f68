// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/realistic"
)

// prepareWatches creates what runWatches reads: 10 NADs, 10 policies, 10 peers and a pod on each node.
func (r *ipamRig) prepareWatches(nodes int) {
	const dir = "--filename=../../../deploy/"
	r.kubectl("apply", dir+"policy/crd-multi-networkpolicies.yaml", dir+"vmi/report/crd-vminetworkreports.yaml", "--filename=../vmi/testdata/crd.yaml")
	r.kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=2m")
	objects := []string{
		"",
		`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: watches}, rules: [{apiGroups: ["*"], resources: ["*"], verbs: [list, watch]}]}`,
		`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: watches},
  roleRef: {kind: ClusterRole, name: watches}, subjects: [{kind: ServiceAccount, namespace: kube-system, name: weft-agent}]}`,
	}
	r.t.Cleanup(func() { r.kubectl("delete", "clusterrole,clusterrolebinding", "watches") })
	for i := range 10 {
		objects = append(objects,
			fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: n%d}, spec: {config: %q}}`, i, leaseNetwork(plainPool)),
			fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, metadata: {name: p%d}, spec: {podSelector: {}}}`, i))
	}
	lab.Apply(r.t, strings.Join(objects, "\n---\n"), "--namespace="+r.namespace)
	everyNode(nodes, func(i int) {
		pod := &corev1.Pod{
			Name: nodeName(i), Labels: map[string]string{"app": fmt.Sprint(i / 10)},
			Spec: corev1.PodSpec{NodeName: nodeName(i), Containers: []corev1.Container{{Name: "main", Image: "none"}}},
		}
		if _, err := r.kube.CoreV1().Pods(r.namespace).Create(r.t.Context(), realistic.Pod(pod), metav1.CreateOptions{}); err != nil {
			r.t.Error(err)
		}
	})
}

// runWatches runs the watches of an agent with every feature, except that of leases, and waits for their lists.
func (r *ipamRig) runWatches(node string, conn *rest.Config) {
	api, err := client.New(conn)
	r.must(err)
	type config = watch.Config[watch.Object, struct{}]
	kind := schema.FromAPIVersionAndKind

	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	for _, cfg := range []config{
		{Kind: kind("v1", "Pod"), Resource: "pods", Object: &corev1.Pod{}, List: &corev1.PodList{}, Fields: "spec.nodeName=" + node},
		{Kind: kind("v1", "Pod"), Resource: "pods", Object: &corev1.Pod{}, List: &corev1.PodList{}, Namespace: r.namespace, Labels: "app=0"},
		{Kind: kind("v1", "Namespace"), Resource: "namespaces", Object: &corev1.Namespace{}, List: &corev1.NamespaceList{}},
		{Kind: kind("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition"), Resource: "network-attachment-definitions"},
		{Kind: kind("k8s.cni.cncf.io/v1beta1", "MultiNetworkPolicy"), Resource: "multi-networkpolicies"},
		{Kind: kind("networking.k8s.io/v1", "ServiceCIDR"), Resource: "servicecidrs"},
		{Kind: kind("resource.k8s.io/v1", "ResourceSlice"), Resource: "resourceslices", Fields: "spec.nodeName=" + node},
		{Kind: kind("cilium.io/v2alpha1", "CiliumNetworkDriverNodeConfig"), Resource: "ciliumnetworkdrivernodeconfigs", Fields: "metadata.name=" + node},
		{Kind: kind("kubevirt.io/v1", "VirtualMachineInstance"), Resource: "virtualmachineinstances", Labels: "kubevirt.io/nodeName=" + node},
		{Kind: v1alpha1.GroupVersion().WithKind("VMINetworkReport"), Resource: v1alpha1.ReportResource, Labels: v1alpha1.NodeLabel + "=" + node},
	} {
		if cfg.Object == nil { // the server still sends whole objects
			cfg.Object = &metav1.PartialObjectMetadata{}
			cfg.List = &metav1.PartialObjectMetadataList{}
		}
		cfg.What = cfg.Resource
		cfg.Trim = func(watch.Object) *struct{} { return nil }

		cache := watch.New(api, cfg, slog.New(slog.DiscardHandler))
		running.Go(func() { cache.Run(r.t.Context()) })
		select {
		case <-cache.Synced():
		case <-time.After(operatorBound):
			r.must(cache.SyncError())
		}
	}
}
