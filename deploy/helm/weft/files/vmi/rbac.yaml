# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Needed in every vmi.mode except disabled.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-vmi
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  # The agent selects its node's VMIs by label, which RBAC cannot enforce.
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-vmi
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-vmi
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
