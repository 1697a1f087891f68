# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Gives the agent access to KubeVirt VMs. Also set vmi.mode in the agent's configuration;
# docs/guides/kubevirt.md has a complete example.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - rbac.yaml
patches:
  - path: daemonset.yaml
  # Opening /proc/PID/root of another user's process needs SYS_PTRACE. The patch appends it, so
  # that capabilities from other components are kept.
  - target: {kind: DaemonSet, name: weft-agent}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/securityContext/capabilities/add/-, value: SYS_PTRACE}
