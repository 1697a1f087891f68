// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"fmt"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/rule"
)

// A vlanJudge applies weft-cni's rule to a bridge of one node. known is false if it cannot see that node's links.
type vlanJudge func(bridge string, need plan.VLANNeed) (misses, known bool)

// offNode is the vlanJudge of a command that runs on no node.
func offNode(string, plan.VLANNeed) (misses, known bool) { return false, false }

// checkBridgeVLANs reports the networks whose pods Multus attaches to another LAN than their VLAN, because the bridge
// does not filter VLANs. Weft refuses those pods. It adds the networks to refused.
func checkBridgeVLANs(r *doctor.Report, nads []rest.Object, judge vlanJudge, refused map[string]bool) {
	var unchecked []string
	for _, o := range nads {
		nad := plan.NewNAD(get.ParseNetwork(o).Config, o.Meta.Annotations)
		network, _ := netconf.ParseNetwork([]byte(nad.Config), "") // lint reports an invalid one
		bridge := network.Wire().Link
		need := plan.NeededVLAN(network, bridge, nad.IgnoreRules)
		if need.Rule != rule.UnusableVLAN { // lint reports a key that the plugin ignores
			continue
		}

		object := validate.NADObject(plan.NADRef{Namespace: o.Meta.Namespace, Name: o.Meta.Name})
		switch misses, known := judge(bridge, need); {
		case !known:
			unchecked = append(unchecked, o.Meta.Namespace+"/"+o.Meta.Name)
		case misses:
			refused[object] = true
			r.AddAt(doctor.ResultFault, checks.Networks, object, "spec.config vlan",
				fmt.Sprintf("bridge %s of this node does not filter VLANs, so pods join another LAN than VLAN %d; Weft does not start such a pod%s", bridge, need.ID, need.Rule.Suffix()),
				"add the VLANs to the bridge, as in docs/guides/prepare-nodes.md; if that LAN is meant, remove vlan from the NAD")
		}
	}

	if len(unchecked) > 0 {
		r.Skip("whether the nodes' bridges filter the VLANs of %s; Weft starts no pod on one that does not, "+
			"so run weft doctor --migrate on each node before you migrate", output.Some(unchecked))
	}
}
