// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
)

func TestRangesOfTheNode(t *testing.T) {
	const zoned = `{"type":"macvlan","ipam":{"type":"weft-ipam","ranges":[[
{"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}},{"nodes":{"zone":"b"},"use":{"subnet":"10.2.0.0/24"}}]]}}`
	running := []plan.Attached{{Network: "defnet", IfName: "eth0"}, {Network: "default/lan", IfName: "net1", Selected: true}}

	for name, tt := range map[string]struct {
		config   string
		labels   map[string]string
		attached []plan.Attached
		want     string
	}{
		"no selector":   {leasedPlugin, nil, nil, "10.0.0.0/24 false"},
		"unknown node":  {zoned, nil, nil, "10.0.0.0/14 true"},
		"zone b":        {zoned, map[string]string{"zone": "b"}, nil, "10.2.0.0/24 false"},
		"no match":      {zoned, map[string]string{}, nil, `default/lan: spec.config ipam.ranges[0]: has no range for this node, which has no label "zone"`},
		"changed label": {zoned, map[string]string{"zone": "c"}, running, " false"},
	} {
		f := onLAN(plan.IPAMEnabled, tt.config, "lan")
		in := f.input(t)
		in.NADs[plan.NADRef{Namespace: "default", Name: "lan"}] = plan.NewNAD(tt.config, nil)
		in.NodeLabels = tt.labels
		in.Attached = tt.attached

		out, err := plan.Make(in)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(out.Plan.Attachments[1].IPAM.Ranges[0].Subnet, " ", out.WantsNodeLabels)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}
