// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/record"
)

func TestBaseIsTheHostLinkThatAnInterfaceDependsOn(t *testing.T) {
	const pair = `{"interfaces":[{"name":"br"},{"name":"veth1"},{"name":"net1","sandbox":"/ns"},{"name":"ifb1"}]}`
	stacked, veth := &record.Link{Kind: "macvlan", Lower: 7}, &record.Link{Kind: "veth", Lower: 9}

	for _, c := range []struct {
		plugin, conf, result string
		link                 *record.Link
		want                 Base
	}{
		{plugin: "macvlan", conf: `{"Master":"bond0"}`, result: `{}`, link: stacked, want: Base{Index: 7, Name: "bond0"}},
		{plugin: "macvlan", conf: `{}`, result: `{}`, link: stacked, want: Base{Index: 7}},
		{plugin: "ipvlan", conf: `{"master":"bond0"}`, result: `{}`, want: Base{Name: "bond0"}},
		{plugin: "macvlan", conf: `{"master":"net1","linkInContainer":true}`, result: `{}`, link: stacked, want: Base{}},
		{
			plugin: "bridge",
			conf:   `{"bridge":"br"}`,
			result: pair,
			link:   veth,
			want:   Base{Index: 9, Name: "veth1", Veth: true, Bridge: "br"},
		},
		{plugin: "bridge", conf: `{}`, result: pair, want: Base{Name: "veth1", Veth: true, Bridge: "cni0"}},
		{plugin: "ptp", conf: `{}`, result: pair, want: Base{Name: "veth1", Veth: true}},
		{
			plugin: "ovs",
			conf:   `{"bridge":"br"}`,
			result: pair,
			link:   veth,
			want:   Base{Index: 9, Name: "veth1", Veth: true, Unrepairable: "ovs"},
		},
		{plugin: "other", conf: `{}`, result: `{"interfaces":[{"name":"net1","sandbox":"/ns"}]}`, link: veth, want: Base{}}, // the peer may be anywhere
		{plugin: "sriov", conf: `{"master":1}`, result: pair, link: &record.Link{Kind: "device"}, want: Base{}},
	} {
		s := &record.Sandbox{Attachments: []record.Attachment{attached("net1", c.plugin, c.conf, c.result, c.link)}}
		if got := basesOf(s)[0]; got != c.want {
			t.Errorf("%s %s with link %+v: base %+v, want %+v", c.plugin, c.conf, c.link, got, c.want)
		}
		if s.Attachments[0].Default = true; basesOf(s)[0] != (Base{}) {
			t.Errorf("%s %s as the primary network: base %+v, want none", c.plugin, c.conf, basesOf(s)[0])
		}
	}
}

func attached(ifName, plugin, conf, result string, link *record.Link) record.Attachment {
	a := record.Attachment{
		Done: true, Result: []byte(result), Link: link,
		IfName: ifName,
		Conf:   netconf.Network{CNIVersion: "1.0.0", Plugins: []netconf.Plugin{{Type: plugin, Conf: []byte(conf)}}},
	}
	return a
}

func TestNetworksThatAreBuiltOnEachOtherAreStacked(t *testing.T) {
	onHost := func(ifName string, lower int) record.Attachment {
		return attached(ifName, "macvlan", `{}`, `{}`, &record.Link{Lower: lower})
	}
	s := &record.Sandbox{Attachments: []record.Attachment{
		onHost("net1", 11), onHost("net2", 12), onHost("net3", 13),
		attached("net4", "vlan", `{"master":"net1","linkInContainer":true}`, `{}`, &record.Link{Lower: 2}),
		attached("net5", "bond", `{"links":[{"name":"net2"}],"linksInContainer":true}`, `{}`, nil),
		attached("net6", "vlan", `{"master":"net3","linkInContainer":true}`, `{}`, nil),
	}}
	s.Attachments[5].Undone = true
	want := []Base{{Index: 11, Stacked: true}, {Index: 12, Stacked: true}, {Index: 13}, {Index: 11, Stacked: true}, {}, {}}
	if got := basesOf(s); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestNADAsThePrimaryNetworkHasABase(t *testing.T) {
	a := attached("eth0", "macvlan", `{"master":"bond0"}`, `{}`, nil)
	a.Default = true
	a.Network = "default/lan"

	got := basesOf(&record.Sandbox{Attachments: []record.Attachment{a}})[0]

	if want := (Base{Name: "bond0", Primary: true}); got != want {
		t.Errorf("got the base %+v, want %+v", got, want)
	}
}
