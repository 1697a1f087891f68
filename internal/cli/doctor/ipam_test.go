// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/cli/nodefs"
)

func TestIPAMOnNode(t *testing.T) {
	const noWhereabouts = "fault plugins: whereabouts"
	for name, c := range map[string]struct {
		served    []string
		installed bool
		want      []string
	}{
		"disabled":       {nil, false, []string{"fault ipam: disabled on this node; needed by default/lan", noWhereabouts}},
		"disabled again": {nil, true, []string{"fault ipam: disabled on this node", noWhereabouts}},
		"binary removed": {[]string{"weft-ipam"}, false, []string{"fault ipam: /opt/cni/bin", noWhereabouts}},
		"taken over":     {[]string{"weft-ipam", "whereabouts"}, true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := &doctortest.Host{T: t, Dir: t.TempDir()}
			if c.installed {
				h.Program("weft-ipam")
			}
			d := &NodeDoctor{
				BinDir: "/opt/cni/bin",
				Report: NewReport(),
				FS:     nodefs.Root(h.Dir),
				state:  &debug.NodeAnswer{State: debug.Node{IPAM: c.served}},
			}
			all := Needs{}
			all.Add("default/lan", true, nil, []string{"weft-ipam", "whereabouts"})
			d.FindPlugins(all)
			doctortest.Expect(t, d.Report, c.want...)
		})
	}
}
