# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Lets the agent remove a startup taint from its node; see docs/guides/new-nodes.md. Use it in your own
# kustomization:
#
#     resources: [./deploy]
#     components: [./deploy/startup-taint]
#
# To use another key, change it in both daemonset.yaml and policy.yaml.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rbac.yaml
  - policy.yaml # Kubernetes 1.32 and later
patches:
  - path: daemonset.yaml
