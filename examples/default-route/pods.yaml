# default-route moves a pod's default route to a secondary network, per IP family.
# The other family's default route stays on eth0.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: uplink
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "uplink",
      "type": "bridge",
      "bridge": "br-uplink",
      "isGateway": true,
      "ipam": {
        "type": "host-local",
        "ranges": [[{"subnet": "10.31.0.0/24"}], [{"subnet": "fd00:10:31::/64"}]]
      }
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: ipv4
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{"name": "uplink", "default-route": ["10.31.0.1"]}]'
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: both
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{"name": "uplink", "default-route": ["10.31.0.1", "fd00:10:31::1"]}]'
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
# An empty list leaves the default routes unchanged.
apiVersion: v1
kind: Pod
metadata:
  name: empty
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{"name": "uplink", "default-route": []}]'
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
