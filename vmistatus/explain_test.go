// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/vmistatus"
)

// explained returns each value as "field=value source rule".
func explained(values []vmistatus.Value) (all []string) {
	for _, v := range values {
		all = append(all, fmt.Sprintf("%s=%s %s %s", v.Field, v.Value, v.Source, v.Rule))
	}
	return all
}

func TestEachValueNamesItsSourceAndRule(t *testing.T) {
	prim := []spec{{name: "prim", binding: "bridge", network: "pod"}}

	for name, c := range map[string]struct {
		vm   row
		want []string
	}{
		"a NIC": {
			vm: row{spec: prim, domain: nics(domainNIC("prim", mac1)), pods: pods{"prim": read(podV4)}},
			want: []string{
				"name=prim domain first-source",
				"mac=" + mac1 + " domain first-source",
				"ipAddresses[0]=" + podV4 + " pod-cache pod-alone",
				"infoSource=domain sources made-of-sources",
				"queueCount=1 domain first-source",
				"linkState=up domain first-source",
			},
		},
		"a guest-only interface": {
			vm: row{domain: nics(), guest: []guest{guestNIC("wg0", "", guestV4)}},
			want: []string{
				"ipAddresses[0]=" + guestV4 + " guest-agent first-source",
				"interfaceName=wg0 guest-agent first-source",
				"infoSource=guest-agent sources made-of-sources",
			},
		},
		"a primary network that the domain lacks": {
			vm: row{spec: prim, domain: nics(), before: []entry{{Name: "prim", MAC: mac1, PodInterfaceName: "eth0"}}},
			want: []string{
				"name=prim spec first-source",
				"mac=" + mac1 + " previous-status kept-stale",
				"podInterfaceName=eth0 previous-status first-source",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := vmistatus.Merge(c.vm.input())

			assert.Equal(t, c.want, explained(r.Values(0)))
		})
	}
}

func TestRuleThatLeavesNoAddressIsNamed(t *testing.T) {
	for want, c := range map[string]struct {
		policy     vmistatus.Policy
		pod, guest ips
	}{
		"guest-clears-family": {policy: vmistatus.FamilyMerge, pod: ips{podV4}},
		"behind-masquerade":   {policy: vmistatus.FamilyMerge, guest: ips{guestV4}},
		"guest-not-asked":     {policy: vmistatus.PodAuthoritative, guest: ips{guestV4}},
	} {
		in := vmistatus.Input{Policy: c.policy, Domain: nics(domainNIC("prim", mac1)), PodCache: pods{"prim": read(c.pod...)}}
		in.Interfaces, in.Networks = specs([]spec{{name: "prim", binding: "masquerade", network: "pod"}})
		in.Domain.Guest = []guest{guestNIC("eth0", mac1, c.guest...)}

		assert.Equal(t, want, vmistatus.Merge(in).Explain[0].Fields[vmistatus.Addresses].Rule.String())
	}
}

func TestRejectedValuesAreListedOnRequestAndBounded(t *testing.T) {
	in := vmistatus.Input{Domain: nics(domainNIC("prim", mac1))}
	for i := range 100 {
		in.Domain.Guest = append(in.Domain.Guest, guestNIC(fmt.Sprint("br", i), mac1, "pending"))
	}

	plain := vmistatus.Merge(in)
	in.Explain = true
	detailed := vmistatus.Merge(in)

	assert.Empty(t, plain.RejectedValues(0))
	rejected := explained(detailed.RejectedValues(0))
	assert.Contains(t, rejected, "ipAddresses=pending guest-agent not-an-address")
	assert.Contains(t, rejected, "interfaceName=br1 guest-agent later-record")
	assert.LessOrEqual(t, len(rejected), 2*vmistatus.MaxAddresses)
}

func TestPrecedenceListsTheFieldsThatHaveSources(t *testing.T) {
	rows := vmistatus.Precedence()

	assert.Contains(t, rows, vmistatus.PrecedenceRow{
		Kind:    "interface",
		Field:   "ipAddresses",
		Sources: []string{"pod-cache", "network-status", "guest-agent"},
		Except:  []string{"pod-cache", "network-status"},
	})
	for _, r := range rows {
		assert.NotEmpty(t, r.Sources, "%s of %s", r.Field, r.Kind)
	}
}
