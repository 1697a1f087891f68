# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Add this component after deploy/vmi to learn the addresses of VMs without guest agent or IPAM.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: daemonset.yaml
  # SYS_ADMIN enters a launcher pod's network namespace, and NET_RAW opens a packet socket there.
  - target: {kind: DaemonSet, name: weft-agent}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/securityContext/capabilities/add/-, value: NET_RAW}
      - {op: add, path: /spec/template/spec/containers/0/securityContext/capabilities/add/-, value: SYS_ADMIN}
