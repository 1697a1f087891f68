# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# policy.yaml limits the operator to its own node labels.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-operator-placement
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  # Sets the host-link labels.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch, patch]
  # Reads what a pod's networks need from a node.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [get, list, watch]
  # Finds the labels that a node's pods require, before it removes one, and the source of a VM's migration.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # Finds the devices that a claim can provide.
  - apiGroups: [resource.k8s.io]
    resources: [resourceslices]
    verbs: [list, watch]
  # Sets the webhook's caBundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [weft-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-operator-placement
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-operator-placement
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-operator-placement
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  # Reads the agents' node reports.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-operator-placement
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-operator-placement
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
