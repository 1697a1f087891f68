# A bundle for weft vmi replay: a VM with the pod network and one secondary network. The guest
# has renamed its second interface and runs Docker.
vmi:
  metadata: {namespace: default, name: web, uid: 7f0a}
  spec:
    domain:
      devices:
        interfaces:
          - {name: default, masquerade: {}}
          - {name: storage, bridge: {}}
    networks:
      - {name: default, pod: {}}
      - {name: storage, multus: {networkName: storage}}
domainXML: |
  <domain type='kvm'><name>default_web</name><devices>
    <interface type='ethernet'><mac address='52:54:00:00:00:01'/><alias name='ua-default'/></interface>
    <interface type='ethernet'><mac address='52:54:00:00:00:02'/><alias name='ua-storage'/></interface>
  </devices></domain>
podCache:
  default: {podIP: 10.244.1.5, podIPs: [10.244.1.5]}
guestAgent:
  - {name: enp1s0, hardware-address: "52:54:00:00:00:01", ip-addresses: [{ip-address: 10.0.2.2}]}
  - {name: data0, hardware-address: "52:54:00:00:00:02", ip-addresses: [{ip-address: 10.11.0.7}]}
  - {name: docker0, hardware-address: "02:42:00:00:00:03", ip-addresses: [{ip-address: 172.17.0.1}]}
