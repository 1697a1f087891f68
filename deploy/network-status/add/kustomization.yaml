# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
