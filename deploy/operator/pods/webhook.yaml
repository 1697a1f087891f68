# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
- op: add
  path: /webhooks/-
  value:
    name: pods.weft-operator.svc
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    sideEffects: None
    timeoutSeconds: 3
    clientConfig:
      service: {name: weft-operator, namespace: kube-system, path: /validate, port: 443}
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE, UPDATE]
        scope: Namespaced
    # Pods without network annotations skip the webhook.
    matchConditions:
      - name: asks-for-networks
        expression: >-
          has(object.metadata.annotations) &&
          ('k8s.v1.cni.cncf.io/networks' in object.metadata.annotations ||
          'v1.multus-cni.io/default-network' in object.metadata.annotations)
