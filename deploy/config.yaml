# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# docs/reference/configuration.md lists all keys. The examples show defaults. After a change, run
# "kubectl -n kube-system rollout restart daemonset/weft-agent". If a key or value is invalid, the agent
# logs it and does not start.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weft-agent
  namespace: kube-system
  labels:
    app.kubernetes.io/name: weft
    app.kubernetes.io/component: agent
data:
  agent.yaml: |
    # The DaemonSet provides nodeName, and the service account provides the API credentials. Every
    # directory set here must be mounted at the same path in daemonset.yaml.

    # The probes in daemonset.yaml use this port. Set ":9479" to allow scraping from outside the node.
    #metricsAddress: 127.0.0.1:9479
    #log:
    #  level: info

    # This section also accepts CNI configuration keys such as namespaceIsolation.
    #cni:
    #  confDir: /etc/cni/net.d
    #  binDir: /opt/cni/bin

    # Requires the component deploy/vmi. The other components turn their features on themselves.
    #vmi:
    #  mode: disabled
