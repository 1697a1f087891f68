# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Additional permissions for the network driver.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-network-driver
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  # Lists claims once at startup, and afterwards reads them by name.
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims]
    verbs: [get, list]
  # Reports prepared devices in status.devices.
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims/status]
    verbs: [patch, update]
  # Since Kubernetes 1.36, limits those writes to this driver's entries in claims on the agent's node.
  # If you change driverName, change it here too.
  - apiGroups: [resource.k8s.io]
    resources: [resourceclaims/driver]
    resourceNames: [networkdriver.cilium.io]
    verbs: ["associated-node:patch", "associated-node:update"]
  # Publishes the node's devices.
  - apiGroups: [resource.k8s.io]
    resources: [resourceslices]
    verbs: [create, delete, get, list, patch, update, watch]
  # Reads the node's UID for the owner reference of its ResourceSlices.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  # Reads the node's configuration.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkdrivernodeconfigs]
    verbs: [get, list, watch]
  # Reports the Accepted and Ready conditions.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkdrivernodeconfigs/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-network-driver
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-network-driver
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
