# Three ways to write the annotation: a name, a list of names, and JSON with addresses,
# a MAC, a default route and a network in another namespace.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: macvlan-conf
  namespace: default
spec:
  config: |
    {
      "cniVersion": "0.3.1",
      "type": "macvlan",
      "master": "eth0",
      "mode": "bridge",
      "ipam": {
        "type": "weft-ipam", "order": "lowest",
        "range": "192.168.1.0/24", "gateway": "192.168.1.1"
      }
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: by-name
  annotations:
    k8s.v1.cni.cncf.io/networks: macvlan-conf
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: by-list
  annotations:
    k8s.v1.cni.cncf.io/networks: macvlan-conf,sriov-net
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: by-json
  annotations:
    k8s.v1.cni.cncf.io/networks: |
      [
        {
          "name": "macvlan-conf",
          "interface": "net1",
          "ips": ["192.168.1.100/24"],
          "mac": "c2:b0:57:49:47:f1",
          "default-route": ["192.168.1.1"]
        },
        {
          "name": "sriov-net",
          "namespace": "kube-system",
          "deviceID": "0000:00:1f.6"
        }
      ]
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
# Bridges stand in for sriov-net, so no SR-IOV NIC is needed. They ignore deviceID.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: sriov-net
  namespace: default
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "sriov-net",
      "type": "bridge",
      "bridge": "br-sriov",
      "ipam": {"type": "host-local", "subnet": "10.56.217.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: sriov-net
  namespace: kube-system
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "sriov-net-system",
      "type": "bridge",
      "bridge": "br-sriov-sys",
      "capabilities": {"deviceID": true},
      "ipam": {"type": "host-local", "subnet": "10.56.218.0/24"}
    }
