// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bundle_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/vm/bundle"
)

func TestRemedyForAVFDependsOnItsNetwork(t *testing.T) {
	const (
		claim  = "resourceClaim: {claimName: vf, requestName: net}"
		nad    = "multus: {networkName: vf}"
		format = `
vmi:
  metadata: {namespace: default, name: router, uid: u}
  spec:
    domain: {devices: {interfaces: [{name: fast, sriov: {}, macAddress: %q}]}}
    networks: [{name: fast, %s}]
domainXML: <domain><devices><hostdev type='pci'><alias name='ua-sriov-fast'/></hostdev></devices></domain>
agentConnected: true
guestAgent: [{name: eth0, hardware-address: "02:00:00:00:00:20", ip-addresses: [{ip-address: 192.0.2.7}]}]
`
	)

	for _, c := range []struct{ mac, network, want string }{
		{"02:00:00:00:00:20", claim, ""},
		{"02:00:00:00:00:21", claim, "check that the claim's parameter mac is the same"},
		{"", claim, "both the claim's parameter mac and the spec's macAddress"},
		{"02:00:00:00:00:21", nad, "; check the guest's NIC driver"},
		{"", nad, "; set macAddress in the spec"},
	} {
		b, err := bundle.Parse(fmt.Appendf(nil, format, c.mac, c.network))
		if err != nil {
			t.Fatal(err)
		}
		out := b.Replay(false)
		if got := strings.Join(out.Warnings, "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q on %s: got %q, want %q", c.mac, c.network, got, c.want)
		}
		if matched := out.Interfaces[0].IP == "192.0.2.7"; matched != (c.want == "") {
			t.Errorf("%q on %s: got %+v, want the guest's address only with its MAC", c.mac, c.network, out.Interfaces[0])
		}
	}
}
