# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Only the node that runs a VM may write its report. The policy compares the node in the writer's
# token with the VMI's kubevirt.io/nodeName label, which only KubeVirt can change.
# Requires Kubernetes 1.32 or later; on older clusters remove this file from kustomization.yaml.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-agent-vmi-report
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance}
  matchConstraints:
    resourceRules:
      - apiGroups: [weftnet.github.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [vminetworkreports]
  matchConditions:
    # Others, such as the garbage collector, may still change metadata.
    - name: agent-or-status-change
      expression: >-
        request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-agent') ||
        oldObject == null || object.status != oldObject.status
  variables:
    - name: node
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
    - name: owners
      expression: object.metadata.?ownerReferences.orValue([])
  validations:
    - expression: >-
        variables.node != '' && object.status.node == variables.node &&
        (params.metadata.name != object.metadata.name ||
          params.metadata.?labels[?'kubevirt.io/nodeName'].orValue('') == variables.node)
      message: only the agent on the VM's node may write its VMINetworkReport
      reason: Forbidden
    # The garbage collector therefore deletes any report that has no VMI.
    - expression: >-
        size(variables.owners) == 1 && variables.owners[0].apiVersion == 'kubevirt.io/v1' &&
        variables.owners[0].kind == 'VirtualMachineInstance' && variables.owners[0].name == object.metadata.name
      message: a VMINetworkReport must be owned by the VirtualMachineInstance of the same name
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-agent-vmi-report
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-agent-vmi-report
  # Evaluates the policy against each VMI in the report's namespace.
  paramRef: {selector: {}, parameterNotFoundAction: Deny}
  validationActions: [Deny]
