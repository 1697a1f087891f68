// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"fmt"
	"net/netip"

	"github.com/weftnet/weft/test/lab"
)

// vmPolicy lets only the test's own connections reach the VM, and the VM open none.
const vmPolicy = `
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: vm, annotations: {k8s.v1.cni.cncf.io/policy-for: "red, blue"}}
spec:
  podSelector: {matchLabels: {kubevirt.io: virt-launcher}}
  policyTypes: [Ingress, Egress]
  ingress: [{from: [{ipBlock: {cidr: ` + lab.DataAddress + `/32}}], ports: [{port: 7}]}]
`

// wantFiltered checks that a host which the policy does not name and the guest exchange only ARP packets.
func (r *migrationRig) wantFiltered(when string, n *nic) {
	r.t.Helper()
	const stranger = "192.0.2.99"
	host := r.nodes[0].Namespaces
	guest := netip.MustParseAddr(n.ips[0])
	r.script(host, fmt.Sprintf("ip address add %s/24 dev br1; arping -q -f -w 20 -I br1 %s", stranger, guest))
	defer r.script(host, "ip address delete "+stranger+"/24 dev br1")
	if _, err := host.Script(r.t.Context(), fmt.Sprintf("nc -w 3 %s 7 </dev/null || ping -c 1 -W 3 %[1]s", guest)); err == nil {
		r.t.Errorf("%s, a host that the policy does not allow reached the VM on %s", when, n.network)
	}
	if _, err := n.guest.Script(r.t.Context(), "ping -c 1 -W 3 "+stranger); err == nil {
		r.t.Errorf("%s, the VM reached a host on %s", when, n.network)
	}
	r.step("the policy holds %s", when)
}
