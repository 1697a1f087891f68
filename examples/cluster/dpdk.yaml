# testpmd on a VF that is bound to vfio-pci. It answers ARP and ping for any address, so use it only on
# a test network. Apply sriov-pool.yaml first, and replace the image with one that has dpdk-testpmd.
# The node needs an IOMMU, the vfio-pci module and hugepages.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: vfio}
spec:
  spec:
    devices:
      requests:
        - name: net
          exactly: {deviceClassName: vfs.networkdriver.cilium.io}
      config:
        - opaque:
            driver: networkdriver.cilium.io
            parameters: {driver: vfio-pci}
---
apiVersion: v1
kind: Pod
metadata: {name: testpmd}
spec:
  resourceClaims: [{name: port, resourceClaimTemplateName: vfio}]
  containers:
    - name: main
      image: registry.example/dpdk:22.11
      # Weft sets PCIDEVICE_<CLAIM>_<REQUEST>. The kubelet cannot expand it, so a shell does.
      command:
        - sh
        - -c
        - exec dpdk-testpmd --in-memory -a "$PCIDEVICE_PORT_NET" -- --forward-mode=icmpecho --total-num-mbufs=4096 --stats-period=5
      securityContext:
        capabilities: {add: [IPC_LOCK]}
      resources:
        claims: [{name: port}]
        limits: {memory: 256Mi, hugepages-2Mi: 128Mi}
