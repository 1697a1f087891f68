vmi:
  metadata:
    name: vm-10.1.2.3
    namespace: ns
  spec:
    domain:
      resources: {}
      devices:
        interfaces:
          - name: default
            masquerade: {}
          - name: red
            bridge: {}
            macAddress: 52-54-00-AA-00-02
    networks:
      - name: default
        pod: {}
      - name: red
        multus:
          networkName: red
  status:
    interfaces:
      - ipAddress: 192.168.1.5
        name: red
        ipAddresses:
          - 192.168.1.5
        infoSource: multus-status
    guestOSInfo: {}
    runtimeUser: 0
domainXML: <domain><devices><interface><mac address='52:54:00:aa:00:01'/><alias name='ua-default'/></interface></devices></domain>
podCache:
  default:
    podIP: 10.244.1.5
    podIPs:
      - 10.244.1.5
      - fd10::5
  red:
    error: 'read 10.244.1.5:443: 52:54:00:AA:00:01'
guestAgent:
  - hardware-address: 52:54:00:aa:00:01
    ip-addresses:
      - ip-address: 10.0.2.2
      - ip-address: fe80::1%eth0
    name: eth0
agentConnected: true
pod:
  metadata:
    annotations:
      k8s.v1.cni.cncf.io/network-status: '[{"name":"ns/red","interface":"podb1f51a511f1","mac":"52:54:00:AA:00:02"}]'
  spec:
    containers: null
  status: {}
policy: pod-authoritative
