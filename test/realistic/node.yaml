# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0
#
# A ready node in a cloud. The generator adds its images.
metadata:
  labels:
    beta.kubernetes.io/arch: amd64
    beta.kubernetes.io/instance-type: general-16
    beta.kubernetes.io/os: linux
    cloud.example/capacity-type: on-demand
    cloud.example/node-image: linux-2026-01-01
    cloud.example/node-pool: general
    failure-domain.beta.kubernetes.io/region: north
    failure-domain.beta.kubernetes.io/zone: north-a
    kubernetes.io/arch: amd64
    kubernetes.io/os: linux
    node.kubernetes.io/instance-type: general-16
    topology.kubernetes.io/region: north
    topology.kubernetes.io/zone: north-a
  annotations:
    csi.volume.kubernetes.io/nodeid: '{"disk.cloud.example":"i-0f3a9c1e7b5d2468a"}'
    node.alpha.kubernetes.io/ttl: "300"
    volumes.kubernetes.io/controller-managed-attach-detach: "true"
status:
  capacity: &capacity {cpu: "16", memory: 64Gi, pods: "110", ephemeral-storage: 200Gi, hugepages-1Gi: "0", hugepages-2Mi: "0"}
  allocatable: *capacity
  conditions:
    - &condition
      type: MemoryPressure
      status: "False"
      reason: KubeletHasSufficientMemory
      message: kubelet has sufficient memory available
      lastHeartbeatTime: "2026-01-01T00:00:00Z"
      lastTransitionTime: "2026-01-01T00:00:00Z"
    - {<<: *condition, type: DiskPressure, reason: KubeletHasNoDiskPressure}
    - {<<: *condition, type: PIDPressure, reason: KubeletHasSufficientPID}
    - {<<: *condition, type: Ready, status: "True", reason: KubeletReady}
  nodeInfo:
    architecture: amd64
    bootID: 7c1e5a90-3b6d-4f28-9a04-e2d8b6c1f573
    containerRuntimeVersion: containerd://2.1.4
    kernelVersion: 6.12.48
    kubeletVersion: v1.34.3
    machineID: 4e8a2c6f0b1d43579e8a2c6f0b1d4357
    operatingSystem: linux
    osImage: Debian GNU/Linux 13
