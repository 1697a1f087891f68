# A Multus configuration (before/00-multus.conf) with only its "type" changed (00-multus.conf).
# eth0 comes from the clusterNetwork file. Pods outside systemNamespaces then get defaultNetworks:
# a NetworkAttachmentDefinition in multusNamespace and a file in confDir (net.d).
# The networks in the annotation come last.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: metrics
  namespace: kube-system
spec:
  config: |
    {
      "cniVersion": "0.3.1",
      "type": "bridge",
      "bridge": "br-metrics",
      "ipam": {"type": "host-local", "subnet": "10.102.0.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: macvlan-conf
  namespace: default
spec:
  config: '{
      "cniVersion": "0.3.1",
      "type": "macvlan",
      "master": "eth0",
      "mode": "bridge",
      "ipam": {"type": "host-local", "subnet": "10.104.0.0/24"}
    }'
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  annotations:
    k8s.v1.cni.cncf.io/networks: default/macvlan-conf
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  namespace: shop
  annotations:
    k8s.v1.cni.cncf.io/networks: default/macvlan-conf@lan0
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: dns
  namespace: kube-system
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
