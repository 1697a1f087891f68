# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# RBAC would let the operator change everything in a Node. This limits it to the host-link labels.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-operator-placement
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [nodes]
  matchConditions:
    - name: operator
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-operator')
  variables:
    - name: before
      expression: oldObject.metadata.?labels.orValue({})
    - name: after
      expression: object.metadata.?labels.orValue({})
  validations:
    - expression: >-
        [variables.before, variables.after].all(labels, labels.all(k,
          k.startsWith('host-link.weftnet.github.io/') || variables.before[?k] == variables.after[?k])) &&
        object.spec == oldObject.spec &&
        object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers
      message: weft-operator may change only the host-link labels of a node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-operator-placement
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
spec:
  policyName: weft-operator-placement
  validationActions: [Deny]
