# Pods request their addresses and MAC in the JSON form of the annotation. The network declares
# the ips and mac capabilities and uses static IPAM.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: plant
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "plant",
      "type": "macvlan",
      "master": "eth1",
      "mode": "bridge",
      "capabilities": {"ips": true, "mac": true},
      "ipam": {"type": "static"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: controller
  annotations:
    k8s.v1.cni.cncf.io/networks: |
      [
        {
          "name": "plant",
          "interface": "plant0",
          "ips": ["10.21.0.10/24", "fd00:10:21::10/64"],
          "mac": "02:00:0a:15:00:0a"
        }
      ]
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: sensor
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{"name": "plant", "ips": ["10.21.0.11/24"], "mac": "02-00-0A-15-00-0B"}]'
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
