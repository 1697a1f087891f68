# Each node uses the first of these links that it has, in place of "master" or "bridge".
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: data
  annotations:
    weftnet.github.io/host-link: enp*s0f1, ens1f0
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "ipam": {"type": "weft-ipam", "range": "10.91.0.0/24", "order": "lowest"}}
---
# This is the bridge on which the node has an address in that subnet.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: storage
  annotations:
    weftnet.github.io/host-link: 10.92.0.0/24
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "bridge", "ipam": {"type": "weft-ipam", "range": "10.92.0.100-10.92.0.199/24", "order": "lowest"}}
---
apiVersion: v1
kind: Pod
metadata:
  name: left
  annotations:
    k8s.v1.cni.cncf.io/networks: data, storage
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: right
  annotations:
    k8s.v1.cni.cncf.io/networks: data, storage
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
