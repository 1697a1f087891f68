# v1.multus-cni.io/default-network replaces the primary network on one pod's eth0.
# The namespace defaults to multusNamespace (kube-system).
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lab
  namespace: kube-system
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "lab",
      "type": "bridge",
      "bridge": "br-lab",
      "isGateway": true,
      "capabilities": {"ips": true, "mac": true},
      "ipam": {
        "type": "host-local",
        "subnet": "10.81.0.0/24",
        "routes": [{"dst": "0.0.0.0/0"}]
      }
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: side
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "side",
      "type": "bridge",
      "bridge": "br-side",
      "ipam": {"type": "host-local", "subnet": "10.82.0.0/24"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: moved
  annotations:
    v1.multus-cni.io/default-network: lab
    k8s.v1.cni.cncf.io/networks: side
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
# The default network accepts every request except an interface name.
apiVersion: v1
kind: Pod
metadata:
  name: fixed
  annotations:
    v1.multus-cni.io/default-network: '[{"name": "lab", "ips": ["10.81.0.81/24"], "mac": "02:00:0a:51:00:51"}]'
    k8s.v1.cni.cncf.io/networks: side
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: usual
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
