# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Removes the startup taint. RBAC cannot limit a patch to one taint of one node. policy.yaml does.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-startup-taint
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-startup-taint
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-startup-taint
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
