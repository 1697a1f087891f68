# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# What stands here gives the objects of deploy/ in kube-system. README.md has the values as a table;
# a value that is not here is refused (values.schema.json).

# The image of agent and operator. A digest, sha256:..., wins over the tag.
image:
  repository: localhost/weft/weft
  tag: dev
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Network devices for claims (DRA): agent and operator get the flag, and the agent the privileges,
# directories and rights that the driver needs. Kubernetes 1.34 and later.
networkDriver:
  enabled: false
  # The driver's name in the nodes' configurations; from Kubernetes 1.36 on a right is for this name alone.
  driverName: networkdriver.cilium.io

# Interfaces of KubeVirt's machines: disabled, observe (compare and tell) or publish (write the status,
# where no virt-handler does).
vmi:
  mode: disabled

# Hot-plug, and clean-up of what pods left whose end was never told: the agent then sees the node's
# processes and enters their namespaces.
upkeep:
  enabled: false

# Directories of the node, where they are other ones than usual. The agent's configuration follows.
directories:
  cniConf: /etc/cni/net.d
  cniBin: /opt/cni/bin
  kubelet: /var/lib/kubelet
  # Read and written by the network driver alone.
  sysfs: /sys

# Holds the agent to one annotation of the pods of its own node. Kubernetes 1.32 and later.
admissionPolicy:
  enabled: true

agent:
  # More of agent.yaml, as docs/reference/configuration.md has it: log.level, cni.namespaceIsolation, ...
  # What this chart sets by other values is refused here.
  config: {}
  # Request and limit of memory in MiB; 0 is 128, with the network driver 192, with upkeep 256; GOMEMLIMIT
  # follows what is set here.
  memory: 0
  cpuRequest: 25m
  # "" leaves the option out, for nodes whose policy has another type.
  seLinuxType: spc_t
  priorityClassName: system-node-critical
  nodeSelector: {}
  tolerations:
    - operator: Exists
  podAnnotations: {}
  # Where the API server is, for clusters without kube-proxy.
  apiServer:
    host: ""
    port: 443

operator:
  # auto: with the network driver. true without it: the webhook alone.
  enabled: auto
  replicas: 2
  # Limit of memory in MiB.
  memory: 256
  # Networks and configurations are judged before they are written; with pods also the annotations of pods.
  webhook:
    enabled: true
    pods: false
  nodeSelector: {}
  # Beside the one for control planes' nodes.
  tolerations: []

monitoring:
  # A PrometheusRule with the alerts of deploy/monitoring; needs Prometheus Operator's definitions.
  rules:
    enabled: false
    labels: {}
  # A ConfigMap with the dashboard of deploy/monitoring, for Grafana's sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
