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
      initContainers:
        - name: install
          env:
            - {name: WEFT_IPAM, value: "true"} # also installs weft-ipam
      containers:
        - name: agent
          env:
            - {name: WEFT_IPAM, value: "true"}
          volumeMounts:
            # The agent stores an ID there, to notice when the directory has been wiped.
            - {name: state, mountPath: /var/lib/weft, readOnly: false}
