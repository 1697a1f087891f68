# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Patches ../../daemonset.yaml.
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
            - {name: WEFT_VMI_OBSERVED_ADDRESSES, value: "true"}
