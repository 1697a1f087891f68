# Two pods, each with a VF as net1 and a leased address. Apply sriov-pool.yaml first.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: fabric}
spec:
  # Claims use only the ipam section; no plugin runs.
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "ipam": {"type": "weft-ipam", "range": "192.168.80.10-192.168.80.99/24"}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: vf}
spec:
  spec:
    devices:
      requests:
        - name: net
          exactly: {deviceClassName: vfs.networkdriver.cilium.io}
      config:
        - opaque:
            driver: networkdriver.cilium.io
            parameters: {podIfName: net1, ipamNetwork: fabric}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sriov}
spec:
  replicas: 2
  selector: {matchLabels: {app: sriov}}
  template:
    metadata:
      labels: {app: sriov}
    spec:
      terminationGracePeriodSeconds: 1
      resourceClaims: [{name: net, resourceClaimTemplateName: vf}]
      containers:
        - name: main
          image: busybox:1.37
          command: [sleep, "86400"]
          resources: {claims: [{name: net}]}
