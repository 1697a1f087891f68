// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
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
		{"macvlan", `{"Master":"bond0"}`, `{}`, stacked, Base{Index: 7, Name: "bond0"}},
		{"macvlan", `{}`, `{}`, stacked, Base{Index: 7}},
		{"ipvlan", `{"master":"bond0"}`, `{}`, nil, Base{Name: "bond0"}},
		{"macvlan", `{"master":"net1","linkInContainer":true}`, `{}`, stacked, Base{}},
		{"bridge", `{"bridge":"br"}`, pair, veth, Base{Index: 9, Name: "veth1", Veth: true, Bridge: "br"}},
		{"bridge", `{}`, pair, nil, Base{Name: "veth1", Veth: true, Bridge: "cni0"}},
		{"ptp", `{}`, pair, nil, Base{Name: "veth1", Veth: true}},
		{"ovs", `{"bridge":"br"}`, pair, veth, Base{Index: 9, Name: "veth1", Veth: true}},
		{"other", `{}`, `{"interfaces":[{"name":"net1","sandbox":"/ns"}]}`, veth, Base{}}, // the peer may be anywhere
		{"sriov", `{"master":1}`, pair, &record.Link{Kind: "device"}, Base{}},
	} {
		a := record.Attachment{Done: true, Result: []byte(c.result), Link: c.link}
		a.Conf = netconf.Network{CNIVersion: "1.0.0", Plugins: []netconf.Plugin{{Type: c.plugin, Conf: []byte(c.conf)}}}
		if got := baseOf(&a); got != c.want {
			t.Errorf("%s %s with link %+v: base %+v, want %+v", c.plugin, c.conf, c.link, got, c.want)
		}
		if a.Default = true; baseOf(&a) != (Base{}) {
			t.Errorf("%s %s as the primary network: base %+v, want none", c.plugin, c.conf, baseOf(&a))
		}
	}
}
