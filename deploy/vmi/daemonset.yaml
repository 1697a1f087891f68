# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patches ../daemonset.yaml. The agent finds libvirt through the launcher pod's processes.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-agent
  namespace: kube-system
spec:
  template:
    spec:
      hostPID: true
      containers:
        - name: agent
          securityContext:
            # The default profile denies access to processes that run under another profile.
            appArmorProfile: {type: Unconfined}
          volumeMounts:
            - {name: kubevirt, mountPath: /var/run/kubevirt-private, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - name: kubevirt
          hostPath: {path: /var/run/kubevirt-private, type: DirectoryOrCreate}
