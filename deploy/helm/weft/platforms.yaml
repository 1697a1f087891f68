# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Host directories for each value of "platform", where they differ from generic.
generic:
  cniConf: /etc/cni/net.d
  cniBin: /opt/cni/bin
  kubelet: /var/lib/kubelet
# docs.k3s.io/networking/multus-ipams
k3s:
  cniConf: /var/lib/rancher/k3s/agent/etc/cni/net.d
  cniBin: /var/lib/rancher/k3s/data/cni
# github.com/rancher/rke2-docs, docs/known_issues.md
rke2: {}
# github.com/k0sproject/k0s, docs/configuration.md
k0s:
  kubelet: /var/lib/k0s/kubelet
# github.com/canonical/microk8s, microk8s-resources/default-args
microk8s:
  cniConf: /var/snap/microk8s/current/args/cni-network
  cniBin: /var/snap/microk8s/current/opt/cni/bin
  kubelet: /var/snap/microk8s/common/var/lib/kubelet
# docs.siderolabs.com/kubernetes-guides/cni/multus
talos: {}
# github.com/GoogleCloudPlatform/netd, netd.yaml
gke:
  cniBin: /home/kubernetes/bin
# github.com/kubernetes-sigs/kind, images/base
kind: {}
