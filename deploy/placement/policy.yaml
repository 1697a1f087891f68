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
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:weft-operator$')
  variables:
    - name: otherLabels
      expression: >-
        [object, oldObject].map(o, o.metadata.?labels.orValue({})
          .transformMap(key, value, !key.startsWith('host-link.weftnet.github.io/'), value))
  validations:
    - expression: >-
        variables.otherLabels[0] == variables.otherLabels[1] && object.spec == oldObject.spec &&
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
