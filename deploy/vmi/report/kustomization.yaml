# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Add this component after deploy/vmi when vmi.mode is report.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - crd-vminetworkreports.yaml
  - rbac.yaml
  - policy.yaml
