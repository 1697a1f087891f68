# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
#
# A running pod of a Deployment, with a sidecar.
metadata:
  labels:
    app.kubernetes.io/name: checkout
    app.kubernetes.io/instance: checkout-production
    app.kubernetes.io/version: 4.18.2
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: checkout-2.7.1
    pod-template-hash: 6f7c9d58b4
  annotations:
    checksum/config: 5d1f0c7a9b3e48f2a6c04d7e91b8352fa0c6e4d8b7193f5a2c8e60d4b1f7a939
    kubectl.kubernetes.io/default-container: app
    prometheus.io/scrape: "true"
    prometheus.io/port: "9090"
spec:
  containers:
    - &container
      name: app
      image: registry.example/shop/checkout:4.18.2
      imagePullPolicy: IfNotPresent
      args: [serve, --config=/etc/checkout/config.yaml, --log-format=json]
      ports:
        - {name: http, containerPort: 8080, protocol: TCP}
        - {name: metrics, containerPort: 9090, protocol: TCP}
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: spec.nodeName}}}
        - {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: checkout-database, key: password}}}
        - {name: DATABASE_HOST, value: postgres-primary.databases.svc.cluster.local}
        - {name: CACHE_HOST, value: cache.databases.svc.cluster.local}
        - {name: QUEUE_BROKERS, value: "broker-0.queue.svc:9092,broker-1.queue.svc:9092,broker-2.queue.svc:9092"}
        - {name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://collector.monitoring.svc.cluster.local:4317"}
        - {name: OTEL_RESOURCE_ATTRIBUTES, value: "service.name=checkout,deployment.environment=production"}
        - {name: FEATURES, value: "gift-cards,saved-baskets,express-delivery,split-payments"}
        - {name: PAYMENT_URL, value: "https://payments.shop.svc.cluster.local:8443/v2/authorizations"}
      resources:
        requests: {cpu: 100m, memory: 256Mi}
        limits: {memory: 512Mi}
      livenessProbe: &probe
        httpGet: {path: /healthz, port: 8080, scheme: HTTP}
        periodSeconds: 10
        timeoutSeconds: 1
        successThreshold: 1
        failureThreshold: 3
      readinessProbe: *probe
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
      volumeMounts: &mounts
        - {name: config, mountPath: /etc/checkout, readOnly: true}
        - {name: kube-api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
    - <<: *container
      name: proxy
      ports: [{name: proxy, containerPort: 15090, protocol: TCP}]
  tolerations:
    - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
    - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  volumes:
    - {name: config, configMap: {name: checkout-production, defaultMode: 420}}
    - name: kube-api-access
      projected:
        defaultMode: 420
        sources:
          - serviceAccountToken: {expirationSeconds: 3607, path: token}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
status:
  phase: Running
  conditions:
    - {type: PodReadyToStartContainers, status: "True", lastTransitionTime: &time "2026-01-01T00:00:00Z"}
    - {type: Initialized, status: "True", lastTransitionTime: *time}
    - {type: Ready, status: "True", lastTransitionTime: *time}
    - {type: ContainersReady, status: "True", lastTransitionTime: *time}
    - {type: PodScheduled, status: "True", lastTransitionTime: *time}
  containerStatuses:
    - &status
      name: app
      ready: true
      started: true
      state: {running: {startedAt: *time}}
      image: registry.example/shop/checkout:4.18.2
      imageID: registry.example/shop/checkout@sha256:8b2e6f40c1d97a35e0f4b8c2d6a1937e5c0b4f8a2d6e1c97b3a5f0e4d8c2b619
      containerID: containerd://3c9a1e7f5b0d48c6a2e9f1b7d3c5084e6a2f9b1d7c3e5a084f6b2d9e1c7a3f50
      volumeMounts: *mounts
    - <<: *status
      name: proxy
