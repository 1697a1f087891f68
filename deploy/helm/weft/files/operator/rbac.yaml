# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The operator's permissions.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft-operator
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-operator
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  # Matches node labels against selectors.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
  # Matches selectors where Cilium runs.
  - apiGroups: [cilium.io]
    resources: [ciliumnodes]
    verbs: [list, watch]
  # Reads the cluster configurations.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkdriverclusterconfigs]
    verbs: [list, watch]
  # Writes their conditions.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkdriverclusterconfigs/status]
    verbs: [update]
  # Copies them to the selected nodes.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkdrivernodeconfigs]
    verbs: [create, delete, list, patch, update, watch]
  # Reports conflicts and errors on configurations.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Sets the webhook's caBundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [weft-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-operator
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-operator
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-operator
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  # Leader election. RBAC cannot restrict "create" by name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # Takes and renews the leader's lease.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [weft-operator]
    verbs: [get, update]
  # Stores the webhook's certificate.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  # Loads and renews that certificate.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [weft-operator-certificate]
    verbs: [get, update]
  # Reports leader changes on the lease.
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-operator
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-operator
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
