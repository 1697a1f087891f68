# Two pods that share the RDMA device of ens1f0 on a node with the label rdma=true. Replace ens1f0 with
# your RoCE NIC, and the image with one that has rdma-core. With InfiniBand, remove the network and ifNames.
# Kubernetes 1.34 and 1.35 need the feature gate DRAConsumableCapacity.
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverClusterConfig
metadata: {name: rdma}
spec:
  nodeSelector: {matchLabels: {rdma: "true"}}
  spec:
    deviceManagerConfigs:
      rdma: {enabled: true}
    pools:
      - name: rdma
        shared: true
        filter: {deviceManagers: [rdma], ifNames: [ens1f0]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: rdma.networkdriver.cilium.io}
spec:
  selectors:
    - cel:
        expression: >
          device.driver == "networkdriver.cilium.io" &&
          device.attributes["networkdriver.cilium.io"].pool == "rdma" &&
          device.attributes["networkdriver.cilium.io"].portState == "ACTIVE"
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: rdma}
spec:
  spec:
    devices:
      requests:
        - name: rdma
          exactly: {deviceClassName: rdma.networkdriver.cilium.io}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: roce}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "ens1f0", "ipam": {"type": "weft-ipam", "range": "192.168.90.0/24"}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: rdma}
spec:
  replicas: 2
  selector: {matchLabels: {app: rdma}}
  template:
    metadata:
      labels: {app: rdma}
      annotations: {k8s.v1.cni.cncf.io/networks: roce}
    spec:
      terminationGracePeriodSeconds: 1
      resourceClaims: [{name: rdma, resourceClaimTemplateName: rdma}]
      containers:
        - name: main
          image: registry.example/rdma-core:44
          command: [sleep, "86400"]
          securityContext:
            capabilities: {add: [IPC_LOCK]}
          resources: {claims: [{name: rdma}]}
