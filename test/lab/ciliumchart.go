// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"os"
	"path"
	"path/filepath"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// ciliumValues fit Cilium's chart to the lab, which routes the pods' addresses and runs no Envoy or operator.
const ciliumValues = `
routingMode: native
enableIPv4Masquerade: false
ipam: {mode: kubernetes}
l7Proxy: false
envoy: {enabled: false}
hubble: {enabled: false}
nodeSelector: {lab/no-node: "true"} # the lab cannot pull the image, and starts the agent itself
`

// ConfigureCilium applies the ConfigMap and the DaemonSet of Cilium's own chart, rendered with a user's values in
// YAML. An agent reads the ConfigMap when it starts.
func (cp *ControlPlane) ConfigureCilium(ctx context.Context, values string) error {
	_, source, err := cp.builder.Cilium(ctx)
	if err != nil {
		return err
	}
	file := cp.workspace.path("cilium-values.yaml")
	if err := writeFile(file, []byte(ciliumValues+values)); err != nil {
		return err
	}
	manifests, err := cp.Helm(ctx, "template", "cilium", filepath.Join(source, "install/kubernetes/cilium"), "--namespace=kube-system",
		"--values="+file, "--show-only=templates/cilium-configmap.yaml", "--show-only=templates/cilium-agent/daemonset.yaml")
	if err != nil {
		return err
	}
	_, err = cp.Kubectl(ctx, manifests, "apply", "--filename=-")
	return err
}

// RemoveCilium undoes ConfigureCilium.
func (cp *ControlPlane) RemoveCilium(ctx context.Context) error {
	_, err := cp.Kubectl(ctx, "", "delete", "--ignore-not-found", "--namespace=kube-system", "configmap/cilium-config", "daemonset/cilium")
	return err
}

// shareCiliumConfig writes the ConfigMap's keys as files, and returns their directory in a VM.
func (cp *ControlPlane) shareCiliumConfig(ctx context.Context) (string, error) {
	client, err := kubernetes.NewForConfig(cp.Config())
	if err != nil {
		return "", err
	}
	config, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "cilium-config", metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(cp.workspace.dir, "cilium-config")
	if err != nil {
		return "", err
	}
	for key, value := range config.Data {
		if err := writeFile(filepath.Join(dir, key), []byte(value)); err != nil {
			return "", err
		}
	}
	return path.Join(share, filepath.Base(dir)), nil
}
