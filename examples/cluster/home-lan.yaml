# A web server with an address of its own on the home LAN, at http://192.168.1.200. The nodes need a wired
# NIC, because Wi-Fi carries only one MAC per client. macvlan hides the address from the pod's own node.
#
# Edit these values:
#   host-link        your LAN's subnet; each node uses the NIC on which it has an address there
#   range            addresses that no device has, and that the DHCP server does not hand out
#   gateway          your router
#   198.51.100.0/24  another subnet with clients; delete this route if you have none
#   ips              the pod's address, from the range
#
# Keep the route to 224.0.0.0/3, which sends multicast and broadcast to the LAN. With probe, a pod does not
# take an address for which another device answers.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
  annotations:
    weftnet.github.io/host-link: 192.168.1.0/24
spec:
  config: |
    {"cniVersion": "1.0.0", "plugins": [
      {"type": "macvlan", "capabilities": {"ips": true},
       "ipam": {"type": "weft-ipam", "range": "192.168.1.200-192.168.1.219/24",
                "gateway": "192.168.1.1", "probe": true,
                "routes": [{"dst": "224.0.0.0/3", "gw": "0.0.0.0"},
                           {"dst": "198.51.100.0/24"}]}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: home}
spec:
  # The old pod must release the address before its replacement starts.
  strategy: {type: Recreate}
  selector: {matchLabels: {app: home}}
  template:
    metadata:
      labels: {app: home}
      annotations:
        k8s.v1.cni.cncf.io/networks: |
          [{"name": "lan", "ips": ["192.168.1.200/24"]}]
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, "echo home >/tmp/index.html; exec httpd -f -h /tmp"]
          readinessProbe: {httpGet: {port: 80}}
