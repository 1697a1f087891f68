# A NetworkAttachmentDefinition without spec.config uses the configuration in the node's confDir
# (here net.d) that has the same "name". The file name does not matter.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: rack
---
apiVersion: v1
kind: Pod
metadata:
  name: left
  annotations:
    k8s.v1.cni.cncf.io/networks: rack
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: right
  annotations:
    k8s.v1.cni.cncf.io/networks: rack
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
