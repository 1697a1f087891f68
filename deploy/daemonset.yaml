# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The node agent. docs/operations/security.md explains each privilege and host mount.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-agent
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: weft
      app.kubernetes.io/component: agent
  # maxSurge must be 0, because two agents on one node would compete for the same sockets.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
      maxSurge: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weft
        app.kubernetes.io/component: agent
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      serviceAccountName: weft-agent
      priorityClassName: system-node-critical
      # The agent must run before the pod network is available.
      hostNetwork: true
      dnsPolicy: Default
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      # A stopping agent needs up to 5 seconds to finish the requests in flight.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          type: RuntimeDefault
        # The default SELinux type cannot access host directories. Ignored on nodes without SELinux.
        seLinuxOptions:
          type: spc_t
      initContainers:
        # Copies weft-cni into the node's plugin directory.
        - name: install
          image: localhost/weft/weft:dev
          imagePullPolicy: IfNotPresent
          command: [/weft-agent, install, --config, /etc/weft/agent.yaml]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              # On some distributions root does not own the CNI directories.
              add: [DAC_OVERRIDE]
          volumeMounts:
            - {name: config, mountPath: /etc/weft, readOnly: true}
            - {name: cni-bin, mountPath: /opt/cni/bin}
      containers:
        - name: agent
          image: localhost/weft/weft:dev
          imagePullPolicy: IfNotPresent
          command: [/weft-agent, --config, /etc/weft/agent.yaml]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            # The agent annotates its own pod with the node's health, for weft get nodes.
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Keep this below the memory limit, so that Go collects garbage before an OOM kill.
            - name: GOMEMLIMIT
              value: 100MiB
          # There is no CPU limit, because throttling the agent delays pod startup.
          resources:
            requests: {cpu: 25m, memory: 128Mi}
            limits: {memory: 128Mi}
          livenessProbe:
            httpGet: {host: 127.0.0.1, port: 9479, path: /healthz}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 9479, path: /readyz}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [DAC_OVERRIDE]
          # Mount paths must equal the host paths, because the agent writes them into the conflist.
          volumeMounts:
            - {name: config, mountPath: /etc/weft, readOnly: true}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
            - {name: cni-bin, mountPath: /opt/cni/bin, readOnly: true}
            - {name: state, mountPath: /var/lib/weft, readOnly: true}
            - {name: sockets, mountPath: /run/weft}
            - {name: device-plugins, mountPath: /var/lib/kubelet/device-plugins, readOnly: true}
            - {name: pod-resources, mountPath: /var/lib/kubelet/pod-resources, readOnly: true}
            - {name: device-info, mountPath: /var/run/k8s.cni.cncf.io, readOnly: true}
      volumes:
        - name: config
          configMap: {name: weft-agent}
        - name: cni-conf
          hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}
        # No type: the kubelet checks that in its own file system, which on Talos lacks this directory.
        - name: cni-bin
          hostPath: {path: /opt/cni/bin}
        - name: state
          hostPath: {path: /var/lib/weft, type: DirectoryOrCreate}
        - name: sockets
          hostPath: {path: /run/weft, type: DirectoryOrCreate}
        - name: device-plugins
          hostPath: {path: /var/lib/kubelet/device-plugins, type: DirectoryOrCreate}
        - name: pod-resources
          hostPath: {path: /var/lib/kubelet/pod-resources, type: DirectoryOrCreate}
        - name: device-info
          hostPath: {path: /var/run/k8s.cni.cncf.io, type: DirectoryOrCreate}
