// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/hostlink"
)

// checkHostLinks compares the NADs that choose their link per node with the agents' reports.
func (d *clusterDoctor) checkHostLinks() {
	const check = "host links"
	for _, nad := range d.nads {
		if nad.Meta.Annotations[hostlink.Annotation] == "" {
			continue
		}
		network := nad.Meta.Namespace + "/" + nad.Meta.Name
		var found, lacking, unknown []string
		for _, node := range d.nodes {
			switch agent := d.agents[node.Name]; {
			case agent == nil || agent.Report == nil || agent.Report.HostLinks == nil:
				unknown = append(unknown, node.Name)
			case agent.Report.HostLinks[network] == "":
				lacking = append(lacking, node.Name)
			default:
				found = append(found, agent.Report.HostLinks[network]+" on "+node.Name)
			}
		}
		if len(unknown) > 0 {
			d.skip("the host link of network %s on %s, because no agent reports it", network, output.Some(unknown))
		}
		if len(found) > 0 {
			d.ok(check, "network %s uses %s", network, output.Some(found))
		}
		if len(lacking) > 0 {
			result := ResultWarn // the network may be meant for other nodes
			if len(found)+len(unknown) == 0 || d.podWaits(lacking, []string{network}) {
				result = ResultFault
			}
			d.addAt(result, check, "NetworkAttachmentDefinition "+network, "annotation "+hostlink.Annotation, "matches no link, or several, on "+output.Some(lacking),
				"add the link's name to the annotation; the Helm value placement.enabled=true keeps pods off nodes without the link")
		}
	}
}
