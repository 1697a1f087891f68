# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# policy.yaml limits each agent to its own node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-ipam
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  # Allocates and releases addresses.
  - apiGroups: [weftnet.github.io]
    resources: [addressleases]
    verbs: [get, list, watch, create, update, delete]
  # Reads a VM's claim, and finds, creates or sets the owner of a sticky claim.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [get, list, create, update]
  # Stores a workload's addresses in its claim.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims/status]
    verbs: [update]
  # Finds the VirtualMachine that owns a sticky claim.
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances]
    verbs: [get]
  # Reads the node's labels if a network's ranges or routes depend on them, and its InternalIPs if a range is full.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  # With ipam.takeOverWhereabouts, checks whether an import has stopped whereabouts.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingadmissionpolicybindings]
    resourceNames: [weft-stop-whereabouts]
    verbs: [get]
  # With ipam.takeOverWhereabouts, checks whether whereabouts is installed.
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
  # Frees the addresses of dead nodes and deleted claims, and leases those of restored claims.
  - apiGroups: [weftnet.github.io]
    resources: [addressleases]
    verbs: [get, list, watch, create, update, delete]
  # Finds dead nodes.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # Confirms that a holder is gone or a claim unused, and finds the pods that an edit of a NAD affects.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list]
  # Copies a claim's addresses into its annotation, gives an orphaned claim an owner, and follows a renamed network.
  # With the admission plugin OwnerReferencesPermissionEnforcement, setting an owner requires delete.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims]
    verbs: [get, list, update, delete]
  # Removes unneeded addresses.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [ipamclaims/status]
    verbs: [update]
  # Confirms that an orphaned claim's new owner is not being deleted.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
  # Reports pool sizes, and compares claims and edits with the networks.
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
  # Skips the nodes' addresses when it allocates.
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
  # Writes the list of the nodes' addresses.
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
