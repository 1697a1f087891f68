# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Stops an agent from freeing an address that another node or an IPAMClaim holds. The agent's token
# names its node. Requires Kubernetes 1.32 or later; on older clusters remove this file from
# kustomization.yaml.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-agent-leases
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [weftnet.github.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE, DELETE]
        resources: [addressleases]
  matchConditions:
    - name: agent
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-agent')
  variables:
    - name: node
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'][?0].orValue('')
    - name: othersBefore
      expression: "oldObject == null ? [] : oldObject.spec.?holders.orValue([]).filter(h, h.node != variables.node)"
    - name: othersAfter
      expression: "object == null ? [] : object.spec.?holders.orValue([]).filter(h, h.node != variables.node)"
    # Weft did not choose the address, or the lease was imported. Several pods may have it.
    - name: shared
      expression: >-
        oldObject != null && ('weftnet.github.io/shared' in oldObject.metadata.?labels.orValue({}) ||
          oldObject.spec.?holders.orValue([]).all(h, !has(h.token)))
  validations:
    - expression: variables.node != ''
      message: weft-agent needs a token that is bound to its pod or node to write an AddressLease
      reason: Forbidden
    - expression: variables.othersBefore == variables.othersAfter
      message: weft-agent may add, change or remove only the holders of its own node
      reason: Forbidden
    - expression: request.operation != 'DELETE' || !has(oldObject.spec.claim)
      message: weft-agent may not delete the lease of an IPAMClaim
      reason: Forbidden
    - expression: >-
        request.operation != 'UPDATE' ||
        object.spec.address == oldObject.spec.address && object.spec.?space == oldObject.spec.?space &&
        object.spec.?network == oldObject.spec.?network && (object.spec.?claim == oldObject.spec.?claim ||
          !has(oldObject.spec.claim) && size(oldObject.spec.?holders.orValue([])) > 0 && size(variables.othersBefore) == 0)
      message: weft-agent may not change the address, space, network or claim of a lease, except to give its own lease a claim
      reason: Forbidden
    - expression: >-
        request.operation != 'UPDATE' || has(oldObject.spec.claim) || size(variables.othersBefore) == 0 ||
        variables.shared || oldObject.spec.holders.exists(h, h.node == variables.node)
      message: weft-agent may join another node's lease only if it has an IPAMClaim or is shared
      reason: Forbidden
    # An owner would let the garbage collector delete the lease, and a finalizer would block its release.
    - expression: >-
        object == null || (oldObject == null ?
          !has(object.metadata.ownerReferences) && !has(object.metadata.finalizers) :
          object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
          object.metadata.?finalizers == oldObject.metadata.?finalizers)
      message: weft-agent may not set the owners or finalizers of a lease
      reason: Forbidden
    # Nodes find their leases by label. The label of a long node name is a hash, which CEL cannot compute.
    - expression: >-
        request.operation != 'UPDATE' || oldObject.metadata.?labels.orValue({}).all(k,
          object.metadata.?labels[?k] == oldObject.metadata.?labels[?k] ||
          k == 'holder.weftnet.github.io/' + variables.node ||
          size(variables.node) > 63 && k.startsWith('holder.weftnet.github.io/') &&
            variables.othersBefore.all(h, k != 'holder.weftnet.github.io/' + h.node))
      message: weft-agent may change or remove only the label of its own node
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-agent-leases
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-agent-leases
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-agent-ipamclaims
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [k8s.cni.cncf.io]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [ipamclaims, ipamclaims/status]
  matchConditions:
    - name: agent
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:.*weft-agent')
  validations:
    # The operator frees an address that its claim no longer lists.
    - expression: oldObject.?status.?ips.orValue([]).all(ip, ip in object.?status.?ips.orValue([]))
      message: weft-agent may not remove an address from an IPAMClaim
      reason: Forbidden
    - expression: >-
        request.?subResource.orValue('') == 'status' ||
        object.spec == oldObject.spec && object.metadata.?labels == oldObject.metadata.?labels &&
        object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers && !has(oldObject.metadata.ownerReferences) &&
        object.metadata.?ownerReferences.orValue([]).all(o,
          o.kind == 'StatefulSet' && object.metadata.name.startsWith(o.name + '-') ||
          o.kind == 'VirtualMachine' && object.metadata.name.startsWith(o.name + '.'))
      message: weft-agent may only give an IPAMClaim without an owner to the StatefulSet or VM that it is named after
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-agent-ipamclaims
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  policyName: weft-agent-ipamclaims
  validationActions: [Deny]
