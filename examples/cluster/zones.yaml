# One network across two routed zones. Each pod gets an address and a gateway of its node's zone.
# Replace eth1 with the nodes' NIC, and the labels, subnets and routes with yours.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: routed}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "eth1",
     "ipam": {
       "type": "weft-ipam",
       "ranges": [[
         {"nodes": {"topology.kubernetes.io/zone": "a"}, "use": {"subnet": "10.1.0.0/24", "gateway": "10.1.0.1"}},
         {"nodes": {"topology.kubernetes.io/zone": "b"}, "use": {"subnet": "10.2.0.0/24", "gateway": "10.2.0.1"}}
       ]],
       "routes": [
         {"dst": "10.0.0.0/14"},
         {"nodes": {"topology.kubernetes.io/zone": "a"}, "use": {"dst": "192.168.90.0/24", "gw": "10.1.0.2"}}
       ]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: zoned}
spec:
  selector: {matchLabels: {app: zoned}}
  template:
    metadata:
      labels: {app: zoned}
      annotations: {k8s.v1.cni.cncf.io/networks: routed}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "busybox:1.37", command: [sleep, "86400"]}]
