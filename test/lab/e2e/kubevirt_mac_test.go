// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab"
)

// bridgedVM has one NIC without macAddress, on a bridge port that drops frames from other MACs than the pod's.
const bridgedVM = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: bridged}
spec:
  config: '{"cniVersion":"1.0.0","name":"bridged","plugins":[{"type":"bridge","bridge":"br1","macspoofchk":true},{"type":"guest-tap"}]}'
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata: {name: bridged}
spec:
  runStrategy: Always
  template:
    spec:
      terminationGracePeriodSeconds: 0
      domain:
        cpu: {model: ` + lab.CPUModel + `}
        machine: {type: ` + lab.MachineType + `}
        memory: {guest: 384Mi}
        resources: {limits: {cpu: "1"}} # as for emulatedVM
        devices: {autoattachGraphicsDevice: false, interfaces: [{name: lan, binding: {name: tap}}]}
      networks: [{name: lan, multus: {networkName: bridged}}]
`

// guestTap is a chained plugin that bridges the pod's link to a tap, as the bridge binding does with the help of a dummy
// link. KubeVirt's tap attachment finds that tap, and gives the guest the MAC of the pod's link.
const guestTap = `#!/bin/sh -e
[ $CNI_COMMAND != VERSION ] || exec echo '{"cniVersion":"1.0.0","supportedVersions":["1.0.0"]}'
[ $CNI_COMMAND = ADD ] || exit 0
tap=tap${CNI_IFNAME#pod}
nsenter --net=$CNI_NETNS sh -ec "
	echo 1 | tee /proc/sys/net/ipv6/conf/default/disable_ipv6 /proc/sys/net/ipv6/conf/$CNI_IFNAME/disable_ipv6
	ip link add name guest address 02:00:00:00:00:fe up type bridge mcast_snooping 0
	ip tuntap add name $tap mode tap user 107 group 107
	ip link set $tap master guest up
	ip link set $CNI_IFNAME master guest
	bridge link set dev $CNI_IFNAME learning off
	bridge fdb del \$(ip -json link show $CNI_IFNAME | jq -r '.[0].address') dev $CNI_IFNAME master" >&2 </dev/null
jq .prevResult
`

// The guest gives its first NIC this address, and has the gateway for a neighbour.
const (
	guestAddress = "10.0.2.2"
	guestGateway = "10.0.2.1"
)

// keepsMAC migrates and restarts a real guest behind macspoofchk.
func (r *rig) keepsMAC(nodes []*lab.Node) {
	for _, node := range nodes {
		script := "echo " + lab.Quote(guestTap) + " >/opt/cni/bin/guest-tap; chmod 755 /opt/cni/bin/guest-tap; ip link add br1 up type bridge"
		_, err := node.Exec(r.t.Context(), "sh", "-ec", script)
		r.must(err)
		r.wait("the macvlan links of earlier VMs to go", func() error {
			_, err := node.Exec(r.t.Context(), "ip", "link", "set", "data", "master", "br1")
			return err
		})
	}
	r.must(r.cp.Script(r.t.Context(), "ip address add "+guestGateway+"/24 dev data0"))

	lab.Apply(r.t, bridgedVM, "--namespace="+r.ns)
	mac, launcher := r.awaitGuest()
	stream, err := r.cp.OpenStream(r.t.Context(), guestAddress+":7")
	r.must(err)
	defer stream.Close()
	require.NoError(r.t, stream.Flows(), "before the migration")

	r.migrate("bridged", launcher, stream)

	r.kubectl("delete", "vmi/bridged", "--timeout="+limit.String())
	again, _ := r.awaitGuest()
	assert.Equal(r.t, mac, again, "the guest's MAC after a restart")
}

// awaitGuest waits until the guest's agent reports the NIC, and the guest answers ARP from that NIC's MAC. It returns the
// MAC and the guest's pod.
func (r *rig) awaitGuest() (mac, launcher string) {
	r.t.Helper()
	r.wait("the guest's agent to report its NIC", func() error {
		nic, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+r.ns, "get", "vmi/bridged",
			"--output=jsonpath={.status.interfaces[0].mac} {.status.interfaces[0].ipAddress} {.status.interfaces[0].infoSource}")
		if err == nil && (!strings.Contains(nic, guestAddress) || !strings.Contains(nic, "guest-agent")) {
			err = fmt.Errorf("got %q", nic)
		}
		mac, _, _ = strings.Cut(nic, " ")
		return err
	})
	r.wait("the guest to answer from "+mac, func() error {
		return r.cp.Script(r.t.Context(), "busybox arping -c1 -w2 -I data0 "+guestAddress+" | grep -i "+mac)
	})
	r.step("the guest has the MAC %s", mac)

	return mac, r.kubectl("get", "pods", "--selector=vmi.kubevirt.io/id=bridged", "--field-selector=status.phase=Running", "--output=jsonpath={.items[0].metadata.name}")
}
