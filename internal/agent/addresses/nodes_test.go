// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/informers"
)

func TestNodesAddressesAreAvoidedOnlyOnTheirSegment(t *testing.T) {
	has := func(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }
	links := []kernel.Link{
		{Name: "eth0", Index: 1, AltNames: []string{"enp1s0"}, Addrs: has("10.0.0.2/24")},
		{Name: "shim", Index: 2, Lower: 1, Kind: "macvlan", Addrs: has("10.0.0.4/32")},
		{Name: "eth1", Index: 3},
		{Name: "br0", Index: 4, Kind: "bridge", Addrs: has("fd00::2/64")},
		{Name: "br0.7", Index: 5, Lower: 4, VLAN: 7, Kind: "vlan", Addrs: has("10.7.0.2/24")},
		{Name: "br0.1", Index: 6, Lower: 4, VLAN: 1, Kind: "vlan", Addrs: has("10.1.0.2/24")},
		{Name: "eth1.1", Index: 7, Lower: 3, VLAN: 1, Kind: "vlan", Addrs: has("10.2.0.2/24")},
		{Name: "br0-pods", Index: 8, Lower: 4, Kind: "macvlan", Addrs: has("10.3.0.2/24")},
	}
	const lan, all = "10.0.0.0/24", "10.0.0.2,10.0.0.4,10.0.0.200"

	for name, tt := range map[string]struct{ plugin, annotation, subnet, want string }{
		"the nodes' LAN":        {`"macvlan","master":"eth0"`, "", lan, all},
		"a part of it":          {`"macvlan","master":"eth0"`, "", "10.0.0.192/26", "10.0.0.200"},
		"alternative name":      {`"ipvlan","master":"enp1s0"`, "", lan, all},
		"default master":        {`"macvlan"`, "", lan, all},
		"SR-IOV":                {`"sriov"`, "", lan, all},
		"chosen link":           {`"macvlan","master":"eth1"`, "enp*", lan, all},
		"IPv6":                  {`"bridge","bridge":"br0"`, "", "fd00::/64", "fd00::2,fd00::9"},
		"the node's VLAN":       {`"bridge","bridge":"br0","vlan":7`, "", "10.7.0.0/24", "10.7.0.2"},
		"beside that VLAN":      {`"bridge","bridge":"br0"`, "", "10.7.0.0/24", ""},
		"its VLAN link":         {`"macvlan","master":"br0.7"`, "", "10.7.0.0/24", "10.7.0.2"},
		"a VLAN that reuses it": {`"bridge","bridge":"br0","vlan":8`, "", "10.7.0.0/24", ""},
		"a link for VLAN 1":     {`"bridge","bridge":"br0","vlan":1`, "", "10.1.0.0/24", "10.1.0.2"},
		"untagged as VLAN 1":    {`"bridge","bridge":"br0","vlan":1`, "", "10.3.0.0/24", "10.3.0.2"},
		"a NIC's tagged VLAN 1": {`"macvlan","master":"eth1"`, "", "10.2.0.0/24", ""},
		"an ignored tag":        {`"macvlan","master":"eth0","vlan":8`, "", lan, all},
		"another NIC":           {`"macvlan","master":"eth1"`, "", lan, ""},
		"another chosen link":   {`"macvlan"`, "eth1", lan, ""},
		"another VLAN":          {`"vlan","master":"eth0","vlanId":5`, "", lan, ""},
		"a new bridge":          {`"bridge"`, "", lan, ""},
		"another subnet":        {`"macvlan","master":"eth0"`, "", "10.9.0.0/24", ""},
	} {
		n := &nodeAddresses{nad: func(string, string) (*informers.NAD, bool) {
			return &informers.NAD{Config: `{"cniVersion":"1.0.0","type":` + tt.plugin + `}`, Annotations: map[string]string{hostlink.Annotation: tt.annotation}}, true
		}}
		n.links.read = func(context.Context) ([]kernel.Link, error) { return links, nil }
		n.internalIPs.read = func(context.Context) (ipam.Set, error) {
			if tt.want == "" {
				t.Errorf("%s: asked the API server, want no request", name)
			}
			return ipam.Set{ipam.Span(has("10.0.0.200/32")[0]), ipam.Span(has("fd00::9/128")[0])}, nil
		}

		subnet := netip.MustParsePrefix(tt.subnet)
		avoid, err := n.on(t.Context(), "ns/lan", ipam.Range{Subnet: subnet})
		if got := avoid.Intersect(ipam.Set{ipam.Span(subnet)}).String(); got != tt.want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}

func TestAddressMovesWithItsNIC(t *testing.T) {
	subnet := netip.MustParsePrefix("10.0.0.0/24")
	own := netip.MustParseAddr("10.0.0.2")
	links := []kernel.Link{
		{Name: "eth1", MAC: []byte{2, 0, 0, 0, 0, 0xa}, PCI: "0000:00:06.0", Addrs: []netip.Prefix{netip.PrefixFrom(own, 24)}},
		{Name: "eth2", PCI: "0000:00:07.0"},
	}

	for _, tt := range []struct {
		plugin  string
		last    netip.Addr
		avoided bool
	}{
		{`"host-device","device":"eth1"`, own, false},
		{`"host-device","hwaddr":"02:00:00:00:00:0A"`, own, false},
		{`"host-device","pciBusID":"0000:00:06.0"`, own, false},
		{`"host-device"`, own, false}, // a device plugin chooses the NIC
		{`"host-device","device":"eth1"`, own.Next(), true},
		{`"host-device","device":"eth2"`, own, true},
		{`"host-device","pciBusID":"0000:00:07.0"`, own, true},
		{`"macvlan","master":"eth1"`, own, true},
	} {
		n := &nodeAddresses{nad: func(string, string) (*informers.NAD, bool) {
			return &informers.NAD{Config: `{"cniVersion":"1.0.0","type":` + tt.plugin + `}`}, true
		}}
		n.links.read = func(context.Context) ([]kernel.Link, error) { return links, nil }
		n.internalIPs.read = func(context.Context) (ipam.Set, error) { return nil, nil }
		avoid, err := n.on(t.Context(), "ns/lan", ipam.Range{Subnet: subnet, Usable: ipam.Set{{First: own, Last: tt.last}}})
		if avoid.Contains(own) != tt.avoided || err != nil {
			t.Errorf("%s, range up to %s: avoids %q, %v; want the NIC's address avoided: %t", tt.plugin, tt.last, avoid, err, tt.avoided)
		}
	}
}

func TestTwoSpellingsOfOneLinkAreOneWire(t *testing.T) {
	links := []kernel.Link{
		{Name: "eth0", Index: 1, AltNames: []string{"enp1s0"}},
		{Name: "eth1", Index: 2},
		{Name: "eth0.7", Index: 3, Lower: 1, VLAN: 7, Kind: "vlan"},
	}
	type spelling struct{ plugin, hostLink string }
	master := spelling{`"macvlan","master":"eth0"`, ""}

	for name, c := range map[string]struct {
		first, second spelling
		same          bool
	}{
		"host-link and master":  {master, spelling{`"macvlan"`, "eth0"}, true},
		"an alternative name":   {master, spelling{`"macvlan","master":"enp1s0"`, ""}, true},
		"a VLAN and its link":   {spelling{`"vlan","master":"eth0","vlanId":7`, ""}, spelling{`"macvlan"`, "eth0.7"}, true},
		"two NICs":              {master, spelling{`"macvlan"`, "eth1"}, false},
		"a VLAN of the NIC":     {master, spelling{`"macvlan"`, "eth0.7"}, false},
		"a link that is absent": {spelling{`"macvlan"`, "ib*"}, master, false},
		"two kinds of VFs":      {spelling{`"sriov"`, ""}, spelling{`"sriov"`, ""}, false},
	} {
		nads := map[string]spelling{"first": c.first, "second": c.second}
		n := &nodeAddresses{nad: func(_, name string) (*informers.NAD, bool) {
			config := `{"cniVersion":"1.0.0","type":` + nads[name].plugin + `}`
			return &informers.NAD{Config: config, Annotations: map[string]string{hostlink.Annotation: nads[name].hostLink}}, true
		}}
		n.links.read = func(context.Context) ([]kernel.Link, error) { return links, nil }

		assert.Equal(t, c.same, n.sameWire(t.Context(), "ns/first", "ns/second"), name)
	}
}
