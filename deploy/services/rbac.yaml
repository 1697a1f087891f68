# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# policy.yaml limits the operator to its own slices.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-operator-services
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  # Finds the endpoints.
  - apiGroups: [""]
    resources: [services, pods, nodes]
    verbs: [list, watch]
  # Checks each address against its network's subnets.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
  # Publishes the endpoints.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch, create, update, delete]
  # Some clusters require this to make a Service the owner of a slice.
  - apiGroups: [""]
    resources: [services/finalizers]
    verbs: [update]
  # Reports invalid Services.
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-operator-services
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-operator-services
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
