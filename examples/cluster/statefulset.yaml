# A StatefulSet whose pods keep their addresses on a secondary network, and have DNS names there:
# db-0.db and db-1.db. Replace eth1 with a NIC that your nodes have on one segment.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: replication}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "eth1",
     "ipam": {"type": "weft-ipam", "range": "192.168.70.10-192.168.70.99/24", "sticky": true}}
---
# The annotations replace spec.selector.
apiVersion: v1
kind: Service
metadata:
  name: db
  annotations:
    k8s.v1.cni.cncf.io/service-network: replication
    weftnet.github.io/selector: app=db
spec: {clusterIP: None}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {k8s.v1.cni.cncf.io/networks: replication}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, "hostname >/tmp/index.html; exec httpd -f -h /tmp"]
