// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package filter_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/host/filter"
)

func TestDetours(t *testing.T) {
	own, shared := netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.1.2")
	net1 := filter.PodLink{Name: "net1", Addresses: []netip.Addr{own, shared}}
	net2 := filter.PodLink{Name: "net2", Bridged: "net2-nic", Addresses: []netip.Addr{shared}}

	for name, c := range map[string]struct {
		isolated filter.Direction
		all      []filter.PodLink
		want     filter.Detours
	}{
		"one link":          {all: []filter.PodLink{net1}},
		"no address yet":    {all: []filter.PodLink{{Name: "net1"}, net2}},
		"only egress rules": {isolated: filter.Egress, all: []filter.PodLink{net1, net2}},
		"the primary link has both of its names": {
			all: []filter.PodLink{{Name: "eth0", Bridged: "eth0-nic", Ungoverned: true}, net1},
			want: filter.Detours{
				Via:        []string{"eth0", "eth0-nic"},
				To:         []netip.Addr{own, shared},
				Ungoverned: []string{"eth0", "eth0-nic"},
			},
		},
		"an address of both links is left to each": {
			all:  []filter.PodLink{net1, net2},
			want: filter.Detours{Via: []string{"net2", "net2-nic"}, To: []netip.Addr{own}},
		},
	} {
		l := filter.Link{Name: "net1"}
		l.Sides[c.isolated].Isolated = true

		l.CloseDetours(c.all)

		assert.Equal(t, c.want, l.Detours, name)
	}
}
