# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {group: admissionregistration.k8s.io, name: weft-network-status}
    patch: '{$patch: delete, apiVersion: admissionregistration.k8s.io/v1, kind: Any, metadata: {name: any}}'
