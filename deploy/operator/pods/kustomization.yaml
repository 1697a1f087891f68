# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Makes the webhook reject pods with malformed network annotations, which would otherwise stay in
# ContainerCreating. Use it in your own kustomization:
#
#     resources: [./deploy/operator]
#     components: [./deploy/operator/pods]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {group: admissionregistration.k8s.io, version: v1, kind: ValidatingWebhookConfiguration, name: weft-operator}
    path: webhook.yaml
  - target: {group: apps, version: v1, kind: Deployment, name: weft-operator}
    path: flag.yaml
