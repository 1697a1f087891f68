# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# RBAC would let the operator change every EndpointSlice. This limits it to those with its label.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-operator-services
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [discovery.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE, DELETE]
        resources: [endpointslices]
  matchConditions:
    - name: operator
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-operator')
  validations:
    - expression: >-
        [object, oldObject].all(o, o == null ||
          o.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue('') == 'endpoints.weftnet.github.io')
      message: weft-operator may write only the EndpointSlices that it manages
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-operator-services
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
spec:
  policyName: weft-operator-services
  validationActions: [Deny]
