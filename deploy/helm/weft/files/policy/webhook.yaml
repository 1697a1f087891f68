# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patch for ../operator/webhook.yaml.
- op: add
  path: /webhooks/-
  value:
    name: policies.weft-operator.svc
    admissionReviewVersions: [v1]
    failurePolicy: Ignore
    sideEffects: None
    timeoutSeconds: 3
    clientConfig:
      service: {name: weft-operator, namespace: kube-system, path: /validate, port: 443}
    rules:
      - apiGroups: [k8s.cni.cncf.io]
        apiVersions: [v1beta1]
        resources: [multi-networkpolicies]
        operations: [CREATE, UPDATE]
        scope: Namespaced
