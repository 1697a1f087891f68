// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
)

func TestSegmentIsLinkAndVLAN(t *testing.T) {
	// The NADs of a row are on one segment.
	rows := [][]plan.NAD{
		{{Config: `{"type":"macvlan","master":"eth1"}`}, {Config: `{"name":"b","plugins":[{"type":"ipvlan","master":"eth1"},{"type":"sbr"}]}`}},
		{{Config: `{"type":"vlan","master":"eth1","vlanId":5}`}},
		{{Config: `{"type":"bridge","bridge":"br1"}`}, {Config: `{"type":"bridge","bridge":"br1","mtu":1400}`}},
		{{Config: `{"type":"bridge","bridge":"br1","vlan":5}`}},
		{{Config: `{"type":"macvlan"}`, HostLink: "enp*"}, {Config: `{"type":"macvlan","master":"eth1"}`, HostLink: "enp*"}},
		{{Config: `{"type":"sriov"}`, ResourceName: "example.com/a"}},
		{{Config: `{"type":"sriov"}`, ResourceName: "example.com/b"}},
		{{Config: `{"type":"other","name":"a"}`}, {Config: `{"type":"other","name":"a","ipam":{"network_name":"x"}}`}},
		{{Config: `{"type":"other","name":"b"}`}},
	}
	for i, row := range rows {
		for j, other := range rows {
			a, b := row[0], other[len(other)-1]
			if same := a.Segment() == b.Segment(); same != (i == j) {
				t.Errorf("%+v and %+v: same segment is %t, want %t", a, b, same, i == j)
			}
		}
	}
}
