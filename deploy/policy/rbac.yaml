# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Additional permissions for network policies. docs/operations/security.md explains each rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-policy
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [multi-networkpolicies]
    verbs: [list, watch]
  # For namespaceSelector.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-policy
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-policy
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
---
# Lets users with the view, edit or admin role read their namespace's policies, as weft explain traffic does.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-policy-view
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [k8s.cni.cncf.io]
    resources: [multi-networkpolicies]
    verbs: [get, list, watch]
