# A plugin chain: bridge creates the interface, tuning adjusts it and bandwidth limits it. Each
# plugin receives the annotation's requests for the capabilities that it declares.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: limited
spec:
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "limited",
      "plugins": [
        {
          "type": "bridge",
          "bridge": "br-limited",
          "ipam": {"type": "host-local", "subnet": "10.41.0.0/24"}
        },
        {
          "type": "tuning",
          "capabilities": {"mac": true},
          "mtu": 1300,
          "sysctl": {"net.ipv4.conf.IFNAME.arp_notify": "1"}
        },
        {
          "type": "bandwidth",
          "capabilities": {"bandwidth": true}
        }
      ]
    }
---
# Rates are in bits per second, bursts in bits. The second pod has no limit and uses cni-args
# to override tuning's MTU.
apiVersion: v1
kind: Pod
metadata:
  name: slow
  annotations:
    k8s.v1.cni.cncf.io/networks: |
      [
        {
          "name": "limited",
          "mac": "02:00:0a:29:00:02",
          "bandwidth": {
            "ingressRate": 8000000, "ingressBurst": 800000,
            "egressRate": 4000000, "egressBurst": 400000
          }
        }
      ]
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
---
apiVersion: v1
kind: Pod
metadata:
  name: fast
  annotations:
    k8s.v1.cni.cncf.io/networks: '[{"name": "limited", "cni-args": {"mtu": 1280}}]'
spec:
  containers:
    - {name: main, image: registry.k8s.io/pause:3.10}
