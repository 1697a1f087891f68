# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# docs/operations/security.md explains each rule. policy.yaml limits each agent to its own node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-ipam
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [weftnet.github.io]
    resources: [addressleases]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [get, list, create, update]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims/status]
    verbs: [update]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances]
    verbs: [get]
  # Read only for pods on a network whose ranges or routes depend on node labels.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  # These two say whether whereabouts can still allocate. Read only with ipam.takeOverWhereabouts.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingadmissionpolicybindings]
    resourceNames: [weft-stop-whereabouts]
    verbs: [get]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [ippools.whereabouts.cni.cncf.io]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-ipam
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-ipam
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-operator-ipam
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [weftnet.github.io]
    resources: [addressleases]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list]
  # With the admission plugin OwnerReferencesPermissionEnforcement, setting an owner requires delete.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [get, list, update, delete]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims/status]
    verbs: [update]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-operator-ipam
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-operator-ipam
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
---
# Lets users with the view, edit or admin role read the IPAMClaims in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-ipam-view
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [get, list, watch]
---
# Lets users with the edit or admin role give up an address. Writing a claim would let them choose one.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-ipam-edit
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [delete]
---
# The operator lists the nodes' InternalIPs here, so that no agent has to watch all Nodes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weft-node-addresses
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-agent-ipam
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weft-node-addresses]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-agent-ipam
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-agent-ipam
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-operator-ipam
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weft-node-addresses]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-operator-ipam
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-operator-ipam
subjects:
  - kind: ServiceAccount
    name: weft-operator
    namespace: kube-system
