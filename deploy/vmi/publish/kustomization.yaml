# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Add this component after deploy/vmi when vmi.mode is publish.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rbac.yaml
