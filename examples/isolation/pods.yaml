# With namespaceIsolation (see 00-weft.conf) a pod may use networks in its own namespace and in
# globalNamespaces. Two of these pods request other networks and are rejected, so the run
# exits with code 1.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: private
  namespace: red
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "private-red",
      "type": "bridge",
      "bridge": "br-red",
      "ipam": {"type": "host-local", "subnet": "10.61.0.0/24"}
    }
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: backbone
  namespace: shared
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "backbone",
      "type": "bridge",
      "bridge": "br-backbone",
      "ipam": {"type": "host-local", "subnet": "10.62.0.0/24"}
    }
---
apiVersion: v1
kind: Pod
metadata:
  name: owner
  namespace: red
  annotations:
    k8s.v1.cni.cncf.io/networks: private, shared/backbone
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: guest
  namespace: blue
  annotations:
    k8s.v1.cni.cncf.io/networks: shared/backbone
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
# Rejected, although its first network is allowed.
apiVersion: v1
kind: Pod
metadata:
  name: intruder
  namespace: blue
  annotations:
    k8s.v1.cni.cncf.io/networks: shared/backbone, red/private
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
# Rejected: isolation also applies to the default network.
apiVersion: v1
kind: Pod
metadata:
  name: back-door
  namespace: blue
  annotations:
    v1.multus-cni.io/default-network: red/private
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
