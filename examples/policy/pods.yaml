# Only web may connect to db, and only to its SQL port. db may open no connection. On a cluster, set
# the Helm values policy.enabled and ipam.enabled, and replace eth1 with a NIC of the nodes.
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: db
  annotations:
    k8s.v1.cni.cncf.io/policy-for: backend
spec:
  podSelector:
    matchLabels: {app: db}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: web}
      ports:
        - port: sql
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: backend
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "type": "macvlan",
      "master": "eth1",
      "ipam": {"type": "weft-ipam", "range": "10.13.0.2-10.13.0.254/24", "order": "lowest"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  labels: {app: web}
  annotations:
    k8s.v1.cni.cncf.io/networks: backend
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  labels: {app: db}
  annotations:
    k8s.v1.cni.cncf.io/networks: backend
spec:
  containers:
    - name: main
      image: registry.k8s.io/pause:3.10
      ports: [{name: sql, containerPort: 5432}]
---
apiVersion: v1
kind: Pod
metadata:
  name: guest
  annotations:
    k8s.v1.cni.cncf.io/networks: backend
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
