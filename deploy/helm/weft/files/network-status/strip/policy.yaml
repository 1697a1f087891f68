# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# A new pod's network-status describes another pod. This removes it before ../add/policy.yaml would refuse the
# pod, and the node then writes its own.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: weft-network-status-strip
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Ignore # the other policy still protects the annotation
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: names-a-network
      expression: object.metadata.?annotations[?'k8s.v1.cni.cncf.io/network-status'].orValue('').matches(r'[/\\]')
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: "[JSONPatch{op: 'remove', path: '/metadata/annotations/k8s.v1.cni.cncf.io~1network-status'}]"
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: weft-network-status-strip
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-network-status-strip
