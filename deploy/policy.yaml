# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# RBAC lets the agent patch the status of any pod. This policy restricts it to the network-status
# annotation of pods on its own node, so a stolen token cannot change pods on other nodes. It needs
# Kubernetes 1.32, where tokens carry the node name. On older versions, remove this file from
# kustomization.yaml.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-agent
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [pods/status]
  # Kustomize's namespace, namePrefix and nameSuffix change the role's subject, but not this expression.
  matchConditions:
    - name: agent
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-agent')
  variables:
    - name: node
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
    # On its own pod, the agent may also write the report that weft get nodes shows.
    - name: ownPod
      expression: >-
        request.userInfo.?extra[?'authentication.kubernetes.io/pod-name'][?0].orValue('') == request.name &&
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':')
    - name: before
      expression: oldObject.metadata.?annotations.orValue({})
    - name: after
      expression: object.metadata.?annotations.orValue({})
  validations:
    - expression: variables.node != '' && object.spec.?nodeName.orValue('') == variables.node
      message: weft-agent may write to pods of its own node only
      reason: Forbidden
    - expression: >-
        object.?status == oldObject.?status &&
        object.metadata.?labels == oldObject.metadata.?labels &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers
      message: weft-agent may write an annotation and nothing else
      reason: Forbidden
    - expression: >-
        variables.after.all(k, k == 'k8s.v1.cni.cncf.io/network-status' ||
          k == 'weftnet.github.io/node-report' && variables.ownPod ||
          k in variables.before && variables.before[k] == variables.after[k]) &&
        variables.before.all(k, k == 'k8s.v1.cni.cncf.io/network-status' || k in variables.after)
      message: weft-agent may write the annotation k8s.v1.cni.cncf.io/network-status only
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-agent
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-agent
  validationActions: [Deny]
