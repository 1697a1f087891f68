# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Lets copied and restored pods be created although they have a network-status. It needs Kubernetes 1.36. Use it
# in your own kustomization, beside a feature that trusts the annotation:
#
#     components: [./deploy/policy, ./deploy/network-status/strip]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
configurations: [names.kustomizeconfig]
