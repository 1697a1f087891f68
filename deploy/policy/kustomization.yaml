# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Enforces MultiNetworkPolicies. Use it in your own kustomization:
#
#     resources: [./deploy, ./deploy/operator]   # the operator only validates policies, and is optional
#     components: [./deploy/policy]
#
# Create the CRD first, unless the cluster already has it:
#
#     kubectl create -f deploy/policy/crd-multi-networkpolicies.yaml
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rbac.yaml
components: [../network-status]
patches:
  - path: daemonset.yaml
  # SYS_ADMIN enters a pod's network namespace, and NET_ADMIN writes its nftables. A JSON patch keeps the
  # capabilities that other components add.
  - target: {kind: DaemonSet, name: weft-agent}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/securityContext/capabilities/add/-, value: NET_ADMIN}
      - {op: add, path: /spec/template/spec/containers/0/securityContext/capabilities/add/-, value: SYS_ADMIN}
  - target: {group: admissionregistration.k8s.io, version: v1, kind: ValidatingWebhookConfiguration, name: weft-operator}
    path: webhook.yaml
