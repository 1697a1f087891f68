# A pod that gets its address from the DHCP server on a secondary network. Replace eth1 with your
# nodes' NIC on that network.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: office}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "eth1", "ipam": {"type": "dhcp"}}
---
apiVersion: v1
kind: Pod
metadata:
  name: dhcp-client
  annotations: {k8s.v1.cni.cncf.io/networks: office}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - {name: main, image: "busybox:1.37", command: [sleep, "86400"]}
