# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Enables cluster-wide IP address management. Use it in your own kustomization:
#
#     resources: [./deploy, ./deploy/operator]
#     components: [./deploy/ipam]
#
# Stable addresses for VMs and StatefulSets need one more CRD, unless the cluster already has it:
#
#     kubectl create -f deploy/ipam/crd-ipamclaims.yaml
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - crd-addressleases.yaml
  - rbac.yaml
  - policy.yaml
patches:
  - path: daemonset.yaml
  - target: {kind: Deployment, name: weft-operator}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/command/1, value: --enable-ipam}
