# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The daemon that networks with ipam.type dhcp need. It is separate from the agent, which needs none of
# these privileges. docs/operations/security.md explains them.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-dhcp
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: dhcp
spec:
  # It has no probe, so this keeps a daemon that exits at once from being rolled out further.
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: weft
      app.kubernetes.io/component: dhcp
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weft
        app.kubernetes.io/component: dhcp
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      # The primary network may use DHCP too.
      hostNetwork: true
      dnsPolicy: Default
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          type: RuntimeDefault
        seLinuxOptions:
          type: spc_t
      containers:
        - name: dhcp
          image: localhost/weft/weft:dev
          imagePullPolicy: IfNotPresent
          command: [/weft-agent, dhcp-daemon]
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # As for the network driver, which also enters the namespaces of pods.
            appArmorProfile: {type: Unconfined}
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW, SYS_ADMIN]
          volumeMounts:
            - {name: socket, mountPath: /run/cni}
            - {name: state, mountPath: /var/lib/weft, readOnly: true}
            # Propagation makes new pods' namespaces visible. Runtimes use either path.
            - {name: namespaces, mountPath: /var/run/netns, readOnly: true, mountPropagation: HostToContainer}
            - {name: namespaces, mountPath: /run/netns, readOnly: true, mountPropagation: HostToContainer}
      volumes:
        - name: socket
          hostPath: {path: /run/cni, type: DirectoryOrCreate}
        - name: state
          hostPath: {path: /var/lib/weft, type: DirectoryOrCreate}
        - name: namespaces
          hostPath: {path: /var/run/netns, type: DirectoryOrCreate}
