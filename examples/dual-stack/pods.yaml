# An IPv6-only network and a dual-stack one. A pod can request its address in one family
# and leave the other to IPAM.
# "order": "lowest" makes the addresses easy to read. Without it, a picked IPv6 address is usable sooner.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: six
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "six",
      "type": "bridge",
      "bridge": "br-six",
      "ipam": {"type": "host-local", "subnet": "fd00:10:51::/64"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: dual
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "dual",
      "type": "macvlan",
      "master": "eth1",
      "mode": "bridge",
      "capabilities": {"ips": true},
      "ipam": {
        "type": "weft-ipam",
        "order": "lowest",
        "ipRanges": [
          {"range": "10.52.0.0/24", "exclude": ["10.52.0.1"]},
          {"range": "fd00:10:52::/64", "exclude": ["fd00:10:52::1"]}
        ]
      }
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: given
  annotations:
    k8s.v1.cni.cncf.io/networks: six, dual
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: chosen
  annotations:
    k8s.v1.cni.cncf.io/networks: |
      [
        {"name": "six"},
        {"name": "dual", "ips": ["fd00:10:52::52/64"]}
      ]
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
