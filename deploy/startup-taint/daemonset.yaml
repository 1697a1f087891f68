# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patch for ../daemonset.yaml.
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
          env:
            - {name: WEFT_STARTUP_TAINT, value: "startup-taint.cluster-autoscaler.kubernetes.io/weft"}
