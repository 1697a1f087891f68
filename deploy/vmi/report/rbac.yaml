# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Lets the agent write reports. policy.yaml limits each agent to the VMs on its node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-agent-vmi-report
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [weftnet.github.io]
    resources: [vminetworkreports]
    verbs: [get, list, watch, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-agent-vmi-report
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-agent-vmi-report
subjects:
  - kind: ServiceAccount
    name: weft-agent
    namespace: kube-system
---
# Lets users with the view, edit or admin role read the reports in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-vmi-report-view
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [weftnet.github.io]
    resources: [vminetworkreports]
    verbs: [get, list, watch]
