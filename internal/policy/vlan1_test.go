// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package policy_test

import (
	"net/netip"
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/policy"
)

// A pod on VLAN 1 reaches the bridge's untagged pods, so it must not pass for the peer whose address it has.
func TestStrangerOnVLAN1CountsForUntaggedPods(t *testing.T) {
	ip := netip.MustParseAddr("10.0.0.5")
	holder := func(pod, network, keys string, ip netip.Addr) policy.Holder {
		nad := plan.NAD{Config: `{"type":"bridge","bridge":"br1"` + keys + `}`}
		return policy.Holder{Pod: pod, Network: network, IP: ip, Wire: nad.Wire("", nil)}
	}
	for vlan, want := range map[string]string{"1": "other/stranger", "2": ""} {
		holders := policy.NewHolders([]policy.Holder{
			holder("ns/protected", "ns/lan", "", ip.Next()),
			holder("other/stranger", "other/lan", `,"vlan":`+vlan, ip),
		})
		if got := holders.Instead("ns/lan", &policy.Pod{Namespace: "ns", Name: "peer"}, policy.Address{Network: "ns/lan", IP: ip}); got != want {
			t.Errorf("VLAN %s: the address is denied because of %q, want %q", vlan, got, want)
		}
	}
}
