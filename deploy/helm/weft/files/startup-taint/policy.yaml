# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Restricts the agent's permission to patch nodes: it may only remove the startup taint from its own.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-startup-taint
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
        resources: [nodes]
  matchConditions:
    - name: agent
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-agent')
  variables:
    - name: key
      expression: "'startup-taint.cluster-autoscaler.kubernetes.io/weft'"
    # Comparing field by field also covers the fields of later Kubernetes versions.
    - name: parts
      expression: >-
        [[dyn(oldObject.metadata), dyn(object.metadata)], [dyn(oldObject.spec), dyn(object.spec)]]
  validations:
    - expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'][?0].orValue('') == request.name
      message: weft-agent may write to its own node only
      reason: Forbidden
    - expression: object.spec.?taints.orValue([]) == oldObject.spec.?taints.orValue([]).filter(t, t.key != variables.key)
      messageExpression: "'weft-agent may remove the taint ' + variables.key + ' only'"
      reason: Forbidden
    - expression: >-
        variables.parts.all(pair, pair.all(part, part.all(field, field in ['taints', 'managedFields'] ||
          field in pair[0] && field in pair[1] && pair[0][field] == pair[1][field])))
      message: weft-agent may remove a taint and change nothing else
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-startup-taint
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-startup-taint
  validationActions: [Deny]
