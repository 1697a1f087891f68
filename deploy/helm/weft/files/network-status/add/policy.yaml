# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Whoever can edit a pod could claim any address in its network-status. This leaves the annotation to
# node agents, controllers and administrators. Writes to pods/status need no rule, because RBAC limits them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-network-status
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  matchConditions:
    # An entry names its NAD as namespace/name, and JSON can escape the slash. A value with neither
    # character, as in the copy of an ordinary pod, claims nothing.
    - name: names-a-network
      expression: object.metadata.?annotations[?'k8s.v1.cni.cncf.io/network-status'].orValue('').matches(r'[/\\]')
    - name: changed
      expression: >-
        oldObject == null || object.metadata.?annotations[?'k8s.v1.cni.cncf.io/network-status'] !=
        oldObject.metadata.?annotations[?'k8s.v1.cni.cncf.io/network-status']
  # The cost limit of an expression allows two authorization checks.
  variables:
    - name: writesStatus
      expression: >-
        ['patch', 'update'].exists(verb,
          authorizer.group('').resource('pods').subresource('status').namespace(request.namespace).check(verb).allowed())
    - name: writesAllPods
      expression: "['patch', 'update'].exists(verb, authorizer.group('').resource('pods').check(verb).allowed())"
  validations:
    # A controller copies the annotation from a template, so its own permissions prove nothing.
    - expression: >-
        oldObject != null ||
        !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)) && variables.writesStatus
      message: >-
        the node writes the annotation k8s.v1.cni.cncf.io/network-status; remove it from the pod's manifest or template.
        If kubectl replace --force has deleted the pod, create it again with:
        kubectl annotate --local -f FILE k8s.v1.cni.cncf.io/network-status- -o yaml | kubectl create -f -
      reason: Forbidden
    - expression: oldObject == null || variables.writesStatus || variables.writesAllPods
      message: changing the annotation k8s.v1.cni.cncf.io/network-status needs permission to patch pods/status
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-network-status
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-network-status
  validationActions: [Deny]
