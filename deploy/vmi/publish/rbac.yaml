# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Needed only for vmi.mode publish. KubeVirt's CRD has no status subresource, so this role covers the
# whole VMI. Do not install it beside an unmodified KubeVirt, which reverts the writes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-vmi-publish
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances, virtualmachineinstances/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-vmi-publish
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-vmi-publish
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
