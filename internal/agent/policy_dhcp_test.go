// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"
)

// A VM on a bridge without IPAM gets its address from a server on the LAN, and renews its lease by unicast.
func TestDHCPExceptionReachesOneHostOnlyFromALinkWithoutIPAM(t *testing.T) {
	for name, hasIPAM := range map[string]bool{"IPAM": true, "no IPAM": false} {
		t.Run(name, func(t *testing.T) {
			r := newPolicyRig(t)
			if !hasIPAM {
				r.server.Apply(r.nad("lan", map[string]any{"cniVersion": "1.0.0", "type": "macvlan", "master": "lan0"}))
			}
			r.putPolicy("default", "lan", "policyTypes: [Egress]")
			r.server.Apply(r.pod("p", "lan"))
			r.startReady()
			r.add("p", "lan")
			r.run("nsenter", "--net="+r.netns, "sh", "-ec", "ip address replace 10.9.0.1/24 dev net1; ip route replace 255.255.255.255 dev net1")
			client := r.socket(r.netns, "0.0.0.0:68")
			send := func(to string) error {
				_, err := client.WriteToUDPAddrPort([]byte("request"), netip.MustParseAddrPort(to))
				return err
			}

			assert.NoError(t, send("255.255.255.255:67"))
			assert.ErrorIs(t, send(stranger+":68"), unix.EPERM)
			if hasIPAM {
				assert.ErrorIs(t, send(stranger+":67"), unix.EPERM)
			} else {
				assert.NoError(t, send(stranger+":67"))
			}
		})
	}
}
