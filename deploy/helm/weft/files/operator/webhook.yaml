# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Validates NetworkAttachmentDefinitions, driver configurations and claim parameters. While the operator
# is unavailable, all writes are admitted and the agents report invalid objects. The operator sets
# caBundle.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: weft-operator
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
webhooks:
  - name: networks.weft-operator.svc
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    sideEffects: None
    timeoutSeconds: 3
    clientConfig:
      service: {name: weft-operator, namespace: kube-system, path: /validate, port: 443}
    rules:
      - apiGroups: [k8s.cni.cncf.io]
        apiVersions: [v1]
        resources: [network-attachment-definitions]
        operations: [CREATE, UPDATE]
        scope: Namespaced
  - name: configs.weft-operator.svc
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    sideEffects: None
    timeoutSeconds: 3
    clientConfig:
      service: {name: weft-operator, namespace: kube-system, path: /validate, port: 443}
    rules:
      - apiGroups: [cilium.io]
        apiVersions: [v2alpha1]
        resources: [ciliumnetworkdrivernodeconfigs, ciliumnetworkdriverclusterconfigs]
        operations: [CREATE, UPDATE]
        scope: Cluster
    # The operator only copies specs that have already been validated.
    matchConditions:
      - name: not-the-operator
        expression: "request.userInfo.username != 'system:serviceaccount:kube-system:weft-operator'"
  - name: claims.weft-operator.svc
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    sideEffects: None
    timeoutSeconds: 3
    clientConfig:
      service: {name: weft-operator, namespace: kube-system, path: /validate, port: 443}
    rules:
      - apiGroups: [resource.k8s.io]
        apiVersions: [v1]
        resources: [resourceclaims, resourceclaimtemplates, deviceclasses]
        operations: [CREATE, UPDATE]
    # Objects without parameters for the network driver skip the webhook.
    matchConditions:
      - name: has-parameters
        expression: >-
          object.?spec.?config.or(object.?spec.?devices.?config).or(object.?spec.?spec.?devices.?config).orValue([])
          .exists(c, c.?opaque.?driver.orValue('') == 'networkdriver.cilium.io')
      # The spec of a claim cannot change, and the scheduler's updates need not wait.
      - name: changes-the-spec
        expression: oldObject == null || object.spec != oldObject.spec
---
apiVersion: v1
kind: Service
metadata:
  name: weft-operator
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
spec:
  selector:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: operator
  ports:
    - {name: webhook, port: 443, targetPort: webhook, protocol: TCP}
