# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patch for ../daemonset.yaml. hostPID lets the agent run CNI plugins in the namespaces of the host's
# PID 1. A few run at a time, and they count towards the agent's memory limit.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-agent
  namespace: kube-system
  labels:
    weft-upkeep: "true" # stops later components from lowering the memory limit
spec:
  template:
    spec:
      hostPID: true
      containers:
        - name: agent
          securityContext:
            # The default profile denies access to the host's namespaces and to sysctls.
            appArmorProfile: {type: Unconfined}
          resources:
            requests: {memory: 256Mi}
            limits: {memory: 256Mi}
