// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package api_test holds the tests that need a real API server but no node. K8S_VERSION selects the
// Kubernetes version.
package api_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/test/lab"
)

func TestMain(m *testing.M) { lab.Main(m, 0) }

// The API server reports the requested version.
func TestVersion(t *testing.T) {
	client, err := discovery.NewDiscoveryClientForConfig(lab.Cluster(t).Config())
	if err != nil {
		t.Fatal(err)
	}
	info, err := client.ServerVersion()
	if err != nil {
		t.Fatal(err)
	}
	selected := os.Getenv("K8S_VERSION")
	if selected == "" {
		selected = "1.37.2"
	} else if filepath.IsAbs(selected) { // prebuilt binaries
		selected = lab.Cluster(t).Version
	}
	want := "v" + strings.TrimPrefix(selected, "v")
	if info.GitVersion != want && !strings.HasPrefix(info.GitVersion, want+".") {
		t.Errorf("the API server is %s, want %s", info.GitVersion, want)
	}
}

func nads(t *testing.T, namespace string) dynamic.ResourceInterface {
	t.Helper()
	client, err := dynamic.NewForConfig(lab.Cluster(t).Config())
	if err != nil {
		t.Fatal(err)
	}
	kind := schema.GroupVersionResource{Group: "k8s.cni.cncf.io", Version: "v1", Resource: "network-attachment-definitions"}
	return client.Resource(kind).Namespace(namespace)
}

// The API server stores a NAD's config byte for byte.
func TestNetworkAttachmentDefinition(t *testing.T) {
	lab.InstallCRDs(t)
	resource := nads(t, lab.Namespace(t))
	config := "{\"cniVersion\": \"1.0.0\",\n \"type\":\"macvlan\", \"master\": \"data\"}\n"
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"name": "data"},
		"spec":     map[string]any{"config": config},
	}}
	if _, err := resource.Create(t.Context(), object, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	got, err := resource.Get(t.Context(), "data", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]any{"config": config}, got.Object["spec"]); diff != "" {
		t.Errorf("spec read back (-want +got):\n%s", diff)
	}
	if err := resource.Delete(t.Context(), "data", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := resource.Get(t.Context(), "data", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("get after delete: %v, want not found", err)
	}
}

// The CRD schema rejects a config that is not a string, before any pod can fail on it.
func TestNetworkAttachmentDefinitionRefused(t *testing.T) {
	lab.InstallCRDs(t)
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"name": "wrong"},
		"spec":     map[string]any{"config": map[string]any{"type": "macvlan"}},
	}}
	_, err := nads(t, lab.Namespace(t)).Create(t.Context(), object, metav1.CreateOptions{})
	if !apierrors.IsInvalid(err) {
		t.Errorf("create a NAD whose config is an object: %v, want invalid", err)
	}
}

// After DefaultRoles returns, ordinary users have their default permissions.
func TestDefaultRoles(t *testing.T) {
	cp := lab.Cluster(t)
	if err := cp.DefaultRoles(t.Context()); err != nil {
		t.Fatal(err)
	}
	unprivileged := cp.Config()
	unprivileged.Impersonate = rest.ImpersonationConfig{UserName: "somebody", Groups: []string{"system:authenticated"}}
	client, err := discovery.NewDiscoveryClientForConfig(unprivileged)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.ServerGroups(); err != nil {
		t.Errorf("discovery as an ordinary user: %v", err)
	}
}
