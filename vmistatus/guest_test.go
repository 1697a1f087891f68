// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/vmistatus"
)

func guestNames(entries []entry) (names []string) {
	for _, e := range entries {
		names = append(names, e.InterfaceName)
	}
	return names
}

// wan0 is a NIC that the guest has renamed, so its name does not show what it is.
func TestDevicesWithANICsMACDoNotRenameIt(t *testing.T) {
	for _, stacked := range []string{"", "eth0.100", "veth1a2b", "cali1a2b", "lxc1a2b", "cilium_host"} {
		vm := row{domain: nics(domainNIC("wan", mac1)), guest: []guest{guestNIC(stacked, mac1), guestNIC("wan0", mac1)}}

		assert.Equal(t, []string{"wan0"}, guestNames(vmistatus.Merge(vm.input()).Interfaces), "beside %q", stacked)
	}
}

func TestGuestOnlyInterfacesAreOrderedByKindAndName(t *testing.T) {
	for name, want := range map[string][]string{
		"NICs before bridges":      {"eth0", "br0"},
		"numbers by value":         {"eth2", "eth10"},
		"the first number decides": {"enp1s10", "enp2s1"},
		"leading zeros":            {"eth1", "eth02"},
		"digits before letters":    {"lan1", "lanb"},
		"a hyphen ends a number":   {"lan2-10", "lan10-2"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, macs := range [][]string{{mac1, mac2}, {mac2, mac1}} {
				vm := row{domain: nics(), guest: []guest{guestNIC(want[0], macs[0]), guestNIC(want[1], macs[1])}}

				assert.Equal(t, want, guestNames(vmistatus.Merge(vm.input()).Interfaces))
			}
		})
	}
}

func TestGuestOnlyInterfaceWithAnAddressComesFirst(t *testing.T) {
	for name, c := range map[string]struct {
		policy vmistatus.Policy
		nics   []vmistatus.NIC
		want   []string
	}{
		"family-merge":                   {vmistatus.FamilyMerge, nil, []string{"wg0", "wg1"}},
		"pod-authoritative":              {vmistatus.PodAuthoritative, nil, []string{"wg0", "wg1"}},
		"pod-authoritative, after a NIC": {vmistatus.PodAuthoritative, []vmistatus.NIC{domainNIC("lan", mac1)}, []string{"", "wg0", "wg1"}},
	} {
		t.Run(name, func(t *testing.T) {
			in := vmistatus.Input{Policy: c.policy, Domain: nics(c.nics...)}
			in.Domain.Guest = []guest{guestNIC("wg0", "", guestV4), guestNIC("wg1", "")}

			in.Previous = vmistatus.Merge(in).Interfaces
			assert.Equal(t, c.want, guestNames(in.Previous))

			in.Domain.Guest = nil
			in.Domain.Agent = vmistatus.AgentSilent
			assert.Equal(t, c.want, guestNames(vmistatus.Merge(in).Interfaces), "while the guest agent is silent")
		})
	}
}
