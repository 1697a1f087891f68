# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Keeps a pod's author from writing its network-status. Each feature that trusts the annotation lists this
# component. Kustomize rejects duplicate objects, so it first drops those that another feature has added.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [drop, add]
