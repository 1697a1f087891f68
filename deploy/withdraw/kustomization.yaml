# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Turns the agent into the removal command; see docs/operations/remove.md. It needs ../upkeep and must
# be the last component:
#
#     resources: [./deploy]
#     components: [./deploy/upkeep, ./deploy/withdraw]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
