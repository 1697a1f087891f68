// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"net/netip"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
)

// The tests of the package kernel send packets through these rules.
func TestAddressIsFilteredOnThePodsOtherLink(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nft is not installed")
	}
	address := netip.MustParsePrefix("10.9.2.1/24")
	after := func(phase journal.Phase) []attachment {
		a := planned("default/lan", "net2")
		a.phases = []journal.Phase{phase}
		return []attachment{a}
	}
	leased := encode(ipam.Result{Addresses: []ipam.Address{{Address: address}}})
	const result = `{"cniVersion":"1.0.0","interfaces":[{"name":"net2","sandbox":"/netns"}],"ips":[{"address":"10.9.2.1/24","interface":0}]}`

	for name, c := range map[string]struct {
		attachments []attachment
		claimed     []enforce.ClaimedLink
	}{
		"leased, before the plugin runs": {attachments: after(journal.Phase{Phase: record.Allocated, Result: leased})},
		"in the plugin's result":         {attachments: after(journal.Phase{Phase: journal.Done, Result: []byte(result)})},
		"of a claimed link":              {claimed: []enforce.ClaimedLink{{Name: "net2", Network: "default/lan", IPs: []netip.Addr{address.Addr()}}}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newNode(t).newPod("a")
			p.claimed = c.claimed
			p.record(record.Body{}, append(c.attachments, attached("default/other", "net1"))...)
			p.putPolicy("deny", "lan", "policyTypes: [Ingress]")

			require.NoError(t, p.start().Ensure(t.Context(), p.key()))

			rules, err := exec.CommandContext(t.Context(), "nsenter", "--net="+p.netns.Path(), "nft", "list", "ruleset").Output()
			require.NoError(t, err)
			assert.Contains(t, string(rules), `iifname "net1" goto detour`)
			assert.Contains(t, string(rules), `@nh,128,32 0xa090201 iifname != "net2" goto net2-in`, "the rule for the destination 10.9.2.1")
			assert.NotContains(t, string(rules), "eth0")
		})
	}
}
