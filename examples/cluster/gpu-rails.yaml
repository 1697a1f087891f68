# A pod with all eight GPUs of a node, each with the RoCE NIC on its own PCIe root. Each rail is a subnet
# with a gateway to the others. On the nodes with the label gpu-rails=true, the NICs must be down and have no
# address. Replace rail0 to rail7 with their names, the subnets with yours, and the image. The GPU's DRA
# driver provides the class gpu.nvidia.com. For InfiniBand and clouds, see docs/guides/rdma.md.
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverClusterConfig
metadata: {name: gpu-rails}
spec:
  nodeSelector: {matchLabels: {gpu-rails: "true"}}
  spec:
    deviceManagerConfigs:
      hostNIC:
        enabled: true
        # Leave out the storage NICs.
        ifNames: [rail0, rail1, rail2, rail3, rail4, rail5, rail6, rail7]
    pools:
      - name: rails
        filter: {deviceManagers: [host-nic]}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: rails.networkdriver.cilium.io}
spec:
  selectors:
    - cel:
        expression: >
          device.driver == "networkdriver.cilium.io" &&
          device.attributes["networkdriver.cilium.io"].pool == "rails" &&
          device.attributes["networkdriver.cilium.io"].rdma == true
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: gpu-rails}
spec:
  spec:
    devices:
      # Each NIC is selected by name, because it needs the addresses of its own rail.
      # With equal requests, the scheduler would also try every order of the NICs on a partly used node.
      requests:
        - name: nic0
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail0"'}}]
        - {name: gpu0, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic1
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail1"'}}]
        - {name: gpu1, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic2
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail2"'}}]
        - {name: gpu2, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic3
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail3"'}}]
        - {name: gpu3, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic4
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail4"'}}]
        - {name: gpu4, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic5
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail5"'}}]
        - {name: gpu5, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic6
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail6"'}}]
        - {name: gpu6, exactly: {deviceClassName: gpu.nvidia.com}}
        - name: nic7
          exactly:
            deviceClassName: rails.networkdriver.cilium.io
            selectors: [{cel: {expression: 'device.attributes["networkdriver.cilium.io"].kernelIfName == "rail7"'}}]
        - {name: gpu7, exactly: {deviceClassName: gpu.nvidia.com}}
      # A constraint without requests would ask for all sixteen devices on one root.
      constraints:
        - {requests: [nic0, gpu0], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic1, gpu1], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic2, gpu2], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic3, gpu3], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic4, gpu4], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic5, gpu5], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic6, gpu6], matchAttribute: resource.kubernetes.io/pcieRoot}
        - {requests: [nic7, gpu7], matchAttribute: resource.kubernetes.io/pcieRoot}
      config:
        - {requests: [nic0], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail0}}}
        - {requests: [nic1], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail1}}}
        - {requests: [nic2], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail2}}}
        - {requests: [nic3], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail3}}}
        - {requests: [nic4], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail4}}}
        - {requests: [nic5], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail5}}}
        - {requests: [nic6], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail6}}}
        - {requests: [nic7], opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: rail7}}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail0}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail0",
     "ipam": {"type": "weft-ipam", "range": "172.20.0.0/24", "gateway": "172.20.0.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail1}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail1",
     "ipam": {"type": "weft-ipam", "range": "172.20.1.0/24", "gateway": "172.20.1.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail2}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail2",
     "ipam": {"type": "weft-ipam", "range": "172.20.2.0/24", "gateway": "172.20.2.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail3}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail3",
     "ipam": {"type": "weft-ipam", "range": "172.20.3.0/24", "gateway": "172.20.3.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail4}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail4",
     "ipam": {"type": "weft-ipam", "range": "172.20.4.0/24", "gateway": "172.20.4.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail5}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail5",
     "ipam": {"type": "weft-ipam", "range": "172.20.5.0/24", "gateway": "172.20.5.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail6}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail6",
     "ipam": {"type": "weft-ipam", "range": "172.20.6.0/24", "gateway": "172.20.6.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: rail7}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "rail7",
     "ipam": {"type": "weft-ipam", "range": "172.20.7.0/24", "gateway": "172.20.7.1", "routes": [{"dst": "172.20.0.0/16"}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: trainer}
spec:
  resourceClaims: [{name: devices, resourceClaimTemplateName: gpu-rails}]
  containers:
    - name: main
      image: registry.example/trainer:1
      command: [sleep, "86400"]
      securityContext:
        capabilities: {add: [IPC_LOCK]}
      # Without this, the container gets neither the GPUs nor the RDMA device nodes.
      resources: {claims: [{name: devices}]}
