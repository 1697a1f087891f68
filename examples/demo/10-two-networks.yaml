# Two pods on two extra networks: a bridge, and macvlan on the host's eth1.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: blue
  namespace: default
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "blue",
      "type": "bridge",
      "bridge": "br-blue",
      "ipam": {"type": "host-local", "subnet": "10.10.0.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: green
  namespace: default
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "green",
      "type": "macvlan",
      "master": "eth1",
      "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.20.0.2-10.20.0.254/24", "order": "lowest"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  annotations:
    k8s.v1.cni.cncf.io/networks: blue, green
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: server
  annotations:
    k8s.v1.cni.cncf.io/networks: blue@data0, green
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
