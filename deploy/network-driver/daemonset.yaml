# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patch for ../daemonset.yaml. docs/operations/security.md explains each privilege and host mount.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-agent
  namespace: kube-system
spec:
  template:
    spec:
      containers:
        - name: agent
          securityContext:
            # The default profile denies writes to /sys, which create VFs.
            appArmorProfile: {type: Unconfined}
          command: [/weft-agent, --config, /etc/weft/agent.yaml, --enable-network-driver]
          env:
            - name: GOMEMLIMIT
              value: 150MiB
          resources:
            requests: {memory: 192Mi}
            limits: {memory: 192Mi}
          volumeMounts:
            # The driver writes its own records of prepared devices.
            - {name: state, mountPath: /var/lib/weft, readOnly: false}
            - {name: kubelet-plugins, mountPath: /var/lib/kubelet/plugins}
            - {name: kubelet-registry, mountPath: /var/lib/kubelet/plugins_registry}
            - {name: nri, mountPath: /var/run/nri}
            # Propagation makes new pods' namespaces visible. Runtimes use either path.
            - {name: namespaces, mountPath: /var/run/netns, readOnly: true, mountPropagation: HostToContainer}
            - {name: namespaces, mountPath: /run/netns, readOnly: true, mountPropagation: HostToContainer}
            - {name: sysfs, mountPath: /sys}
            - {name: vfio, mountPath: /dev/vfio, readOnly: true}
            - {name: cdi, mountPath: /var/run/cdi}
            # For the sysctls of claimed links. The container's own /proc/sys is read-only.
            - {name: net-sysctls, mountPath: /host/proc/sys/net}
      volumes:
        # Must exist. If they do not, the kubelet uses another directory and would not find the driver.
        - name: kubelet-plugins
          hostPath: {path: /var/lib/kubelet/plugins, type: Directory}
        - name: kubelet-registry
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
        - name: nri
          hostPath: {path: /var/run/nri, type: DirectoryOrCreate}
        - name: namespaces
          hostPath: {path: /var/run/netns, type: DirectoryOrCreate}
        - name: sysfs
          hostPath: {path: /sys, type: Directory}
        - name: vfio
          hostPath: {path: /dev/vfio, type: DirectoryOrCreate}
        - name: cdi
          hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}
        - name: net-sysctls
          hostPath: {path: /proc/sys/net, type: Directory}
