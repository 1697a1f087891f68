// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/weftnet/weft/internal/agent/debug"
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
			h := &host{t: t, dir: t.TempDir()}
			if c.installed {
				h.program("weft-ipam")
			}
			d := &doctor{
				Options: Options{BinDir: "/opt/cni/bin"}, Report: newReport(), root: hostRoot(h.dir),
				state: &debug.NodeAnswer{State: debug.Node{IPAM: c.served}},
			}
			all := needs{}
			all.add("default/lan", true, nil, []string{"weft-ipam", "whereabouts"})
			d.findPlugins(all)
			expect(t, d.Report, c.want...)
		})
	}
}
