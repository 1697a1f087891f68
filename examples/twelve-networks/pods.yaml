# A pod with twelve secondary networks, and another that shares the first and the last.
# Interfaces are numbered by position in the annotation, counting the named ones.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n1
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n1", "type": "bridge", "bridge": "br-n1",
      "ipam": {"type": "host-local", "subnet": "10.90.1.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n2
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n2", "type": "bridge", "bridge": "br-n2",
      "ipam": {"type": "host-local", "subnet": "10.90.2.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n3
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n3", "type": "bridge", "bridge": "br-n3",
      "ipam": {"type": "host-local", "subnet": "10.90.3.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n4
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n4", "type": "bridge", "bridge": "br-n4",
      "ipam": {"type": "host-local", "subnet": "10.90.4.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n5
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n5", "type": "bridge", "bridge": "br-n5",
      "ipam": {"type": "host-local", "subnet": "10.90.5.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n6
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n6", "type": "bridge", "bridge": "br-n6",
      "ipam": {"type": "host-local", "subnet": "10.90.6.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n7
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n7", "type": "macvlan", "master": "eth1", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.7.2-10.90.7.254/24", "order": "lowest"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n8
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n8", "type": "macvlan", "master": "eth2", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.8.2-10.90.8.254/24", "order": "lowest"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n9
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n9", "type": "macvlan", "master": "eth3", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.9.2-10.90.9.254/24", "order": "lowest"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n10
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n10", "type": "macvlan", "master": "eth4", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.10.2-10.90.10.254/24", "order": "lowest"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n11
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n11", "type": "macvlan", "master": "eth5", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.11.2-10.90.11.254/24", "order": "lowest"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: n12
spec:
  config: |
    {
      "cniVersion": "1.0.0", "name": "n12", "type": "macvlan", "master": "eth6", "mode": "bridge",
      "ipam": {"type": "weft-ipam", "range": "10.90.12.2-10.90.12.254/24", "order": "lowest"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: hub
  annotations:
    k8s.v1.cni.cncf.io/networks: n1, n2, n3, n4, n5@five, n6, n7, n8, n9, n10, n11, n12
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: spoke
  annotations:
    k8s.v1.cni.cncf.io/networks: n1, n12
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
