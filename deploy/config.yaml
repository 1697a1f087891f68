# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Every key has the default that stands here: take the # away from what you change, and from the
# section that it is in. A wrong key or value is named in the log of the agent, which then does not
# start. A change takes effect with: kubectl -n kube-system rollout restart daemonset/weft-agent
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
    # nodeName comes from the DaemonSet, and the API server's address and token from the pod's
    # service account (kubeconfig names a file instead).
    # A directory that is named here has to be mounted at the same path in daemonset.yaml.

    #stateDir: /var/lib/weft
    #socketDir: /run/weft

    # The probes of daemonset.yaml ask this port. On loopback nobody outside the node sees it;
    # ":9479" shows metrics to the node's network.
    #metricsAddress: 127.0.0.1:9479
    #pprof: false
    #log:
    #  level: info
    #  format: json

    # Any key of docs/reference/configuration.md for the published CNI configuration may stand in this
    # section as well, such as namespaceIsolation or readinessindicatorfile.
    #cni:
    #  enabled: true
    #  confDir: /etc/cni/net.d
    #  confName: 00-weft.conflist
    #  primaryConf: ""
    #  binDir: /opt/cni/bin
    #  statusTimeout: 2s
    #  kubeletDir: /var/lib/kubelet
    #  criSocket: ""

    # On with deploy/network-driver, which brings the flag and what the driver needs; see docs/agent.md.
    #networkDriver:
    #  enabled: false
    #  kubeletDir: /var/lib/kubelet
    #  nriSocket: /var/run/nri/nri.sock
    #  sysfs: /sys
    # With deploy/vmi, which brings what this needs; see docs/guides/kubevirt.md.
    #vmi:
    #  mode: disabled
    #  policy: family-merge
    #  podCacheDir: /var/run/kubevirt-private/network-info-cache
    #  procDir: /proc
    #  pollInterval: 2m
