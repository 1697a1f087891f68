// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/filter"
)

// The tests of the package kernel send packets through these detours.
func TestFilterAlsoJudgesRequestsOnThePrimaryLink(t *testing.T) {
	own := netip.MustParsePrefix("10.9.0.2/24")
	pod := Pod{Interfaces: []Interface{
		{Name: "eth0", Network: "primary", Addresses: []netip.Prefix{netip.MustParsePrefix("10.1.0.2/24")}},
		{Name: "net1", Network: "default/lan", Addresses: []netip.Prefix{own}},
	}}
	link := filter.Link{Name: "net1"}
	link.Sides[filter.Ingress].Isolated = true

	link.CloseDetours(linksOf(pod))

	assert.Equal(t, filter.Detours{Via: []string{"eth0"}, To: []netip.Addr{own.Addr()}, Ungoverned: []string{"eth0"}}, link.Detours)
}
