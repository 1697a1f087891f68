// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command manifests prints the objects that virt-operator would create for virt-api and virt-controller:
// CRDs, RBAC rules and webhook configurations.
//
// Its arguments are the URL of virt-api, which replaces the webhooks' Service, and the file of its CA.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	v1 "kubevirt.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/virt-operator/resource/generate/components"
	"kubevirt.io/kubevirt/pkg/virt-operator/resource/generate/install"
	"kubevirt.io/kubevirt/pkg/virt-operator/util"
)

const namespace = "kubevirt"

func main() {
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "manifests:", err)
		os.Exit(1)
	}
}

func run(url, caFile string) error {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	config := util.GetTargetConfigFromKV(&v1.KubeVirt{ObjectMeta: metav1.ObjectMeta{Namespace: namespace}})
	strategy, err := install.GenerateCurrentInstallStrategy(config, "", namespace)
	if err != nil {
		return err
	}
	own, err := components.NewKubeVirtCrd()
	if err != nil {
		return err
	}

	direct := func(c *admissionv1.WebhookClientConfig) {
		*c = admissionv1.WebhookClientConfig{URL: new(url + *c.Service.Path), CABundle: ca}
	}
	validating, mutating := components.NewVirtAPIValidatingWebhookConfiguration(namespace), components.NewVirtAPIMutatingWebhookConfiguration(namespace)
	for i := range validating.Webhooks {
		direct(&validating.Webhooks[i].ClientConfig)
	}
	for i := range mutating.Webhooks {
		direct(&mutating.Webhooks[i].ClientConfig)
	}

	list := metav1.List{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "List"}}
	add(&list, own)
	add(&list, strategy.CRDs()...)
	add(&list, strategy.ServiceAccounts()...)
	add(&list, strategy.ClusterRoles()...)
	add(&list, strategy.ClusterRoleBindings()...)
	add(&list, strategy.Roles()...)
	add(&list, strategy.RoleBindings()...)
	add(&list, validating)
	add(&list, mutating)
	return json.NewEncoder(os.Stdout).Encode(list)
}

func add[T runtime.Object](list *metav1.List, objects ...T) {
	for _, o := range objects {
		list.Items = append(list.Items, runtime.RawExtension{Object: o})
	}
}
