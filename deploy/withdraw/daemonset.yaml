# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patch for ../daemonset.yaml. Reusing the DaemonSet ensures that the agent has stopped first.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-agent
  namespace: kube-system
spec:
  # A pod is ready only when its node no longer needs Weft, so the rollout must not wait for it.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 100%, maxSurge: 0}
  template:
    spec:
      containers:
        - name: agent
          command: [/weft-agent, withdraw, --config, /etc/weft/agent.yaml]
          volumeMounts:
            - {name: state, mountPath: /var/lib/weft, readOnly: false}
