# Two pods on a bridge and on macvlan over eth1. "@data0" sets an interface name. host-local suits
# a bridge within one node. "lan" spans nodes, so it uses weft-ipam (Helm value ipam.enabled).
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: storage
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "storage",
      "type": "bridge",
      "bridge": "br-storage",
      "mtu": 1400,
      "ipam": {"type": "host-local", "subnet": "10.11.0.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "lan",
      "type": "macvlan",
      "master": "eth1",
      "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.12.0.2-10.12.0.254/24", "order": "lowest"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: disk
  annotations:
    k8s.v1.cni.cncf.io/networks: storage, lan
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: reader
  annotations:
    k8s.v1.cni.cncf.io/networks: storage@data0, default/lan
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
