# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The values shown are the defaults. To change one, uncomment it and its section, then run "kubectl -n
# kube-system rollout restart daemonset/weft-agent". If a key or value is invalid, the agent logs it and
# does not start.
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

    #stateDir: /var/lib/weft
    #socketDir: /run/weft

    # The probes in daemonset.yaml use this port. Set ":9479" to allow scraping from outside the node.
    #metricsAddress: 127.0.0.1:9479
    #pprof: false
    #podNetworkInfo: false
    #log:
    #  level: info
    #  format: json

    # This section also accepts CNI configuration keys such as namespaceIsolation; see
    # docs/reference/configuration.md.
    #cni:
    #  enabled: true
    #  confDir: /etc/cni/net.d
    #  confName: 00-weft.conflist
    #  primaryConf: ""
    #  binDir: /opt/cni/bin
    #  checkPlugins: true
    #  statusTimeout: 10s
    #  kubeletDir: /var/lib/kubelet
    #  criSocket: ""
    #  devicePluginDir: ""
    #  networkConfDir: ""
    #  hotPlug: true
    #  detectLostInterfaces: true
    #  orphanCleanup: true
    #  startupTaint: ""

    # The component deploy/network-driver enables the driver and grants its privileges.
    #networkDriver:
    #  enabled: false
    #  kubeletDir: /var/lib/kubelet
    #  nriSocket: /var/run/nri/nri.sock
    #  cdiDir: /var/run/cdi
    #  sysfs: /sys
    # The component deploy/ipam enables address management and grants its permissions.
    #ipam:
    #  enabled: false
    #  order: random
    #  probe: false
    #  takeOverWhereabouts: false
    # The component deploy/policy enables network policies and grants their privileges.
    #policy:
    #  enabled: false
    #  sandboxedRuntimeClasses: ["*kata*", "*gvisor*", "*runsc*"]
    # Requires the component deploy/vmi; see docs/guides/kubevirt.md.
    #vmi:
    #  mode: disabled
    #  policy: family-merge
    #  podCacheDir: /var/run/kubevirt-private/network-info-cache
    #  procDir: /proc
    #  pollInterval: 2m
    #  observedAddresses: false
