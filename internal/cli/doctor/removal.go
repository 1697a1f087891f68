// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
)

// withdrawing reports whether an agent's pod is removing Weft from its node, and does not fail to start.
func withdrawing(agent *cluster.Agent) bool {
	return agent.Removing() && cluster.Waiting(&agent.Pod) == nil
}

// checkWithdrawn reports whether Weft's removal has hidden this node's conflist. The other checks would
// then find only what it removed.
func (d *NodeDoctor) checkWithdrawn() bool {
	entries, _ := os.ReadDir(d.FS.Path(d.ConfDir)) // readConfs has reported any error
	if d.state != nil || d.Own != nil || !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasSuffix(e.Name(), ".conflist.uninstall") }) {
		return false
	}
	d.Add(ResultWarn, checks.Removal, "Weft is being removed from this node, so it attaches no new pods",
		"weft doctor --cluster shows the progress; to cancel, set the Helm value uninstall.enabled=false")
	return true
}

// checkRemoval describes the progress of Weft's removal, and reports whether it has reached every agent.
func (d *ClusterDoctor) checkRemoval() (everywhere bool) {
	var done, waiting, unreached []string
	var example *cluster.Agent
	everywhere = len(d.agents) > 0
	for _, node := range d.nodes {
		switch agent := d.agents[node.Name]; {
		case agent == nil:
			unreached = append(unreached, node.Name)
		case !withdrawing(agent):
			everywhere = everywhere && agent.Removing()
		case agent.Ready():
			done = append(done, node.Name)
		default:
			waiting = append(waiting, node.Name)
			example = agent
		}
	}

	switch {
	case len(waiting) > 0:
		d.Add(ResultWarn, checks.Removal, "Weft is being removed, so it attaches no new pods; pods still need it on "+output.Some(waiting),
			fmt.Sprintf("delete or restart the pods that kubectl logs -n %s %s names; to cancel, set the Helm value uninstall.enabled=false",
				example.Namespace, example.Name))
	case len(done) > 0:
		d.Add(ResultInfo, checks.Removal, "Weft is being removed, and no pod needs it on "+output.Some(done),
			"when that holds for every node, run helm uninstall")
	default:
		return everywhere
	}

	if len(unreached) > 0 {
		d.Add(ResultWarn, checks.Removal, "the removal does not reach "+output.Some(unreached)+", where no agent runs",
			"if Weft ever ran there, select those nodes again before helm uninstall: docs/operations/remove.md#nodes-without-an-agent")
	}
	if len(get.NeededPlugins(d.nads)[ipam.Type]) > 0 {
		d.Add(ResultInfo, checks.Removal, "AddressLeases are not released during the removal",
			"once no pod uses Weft's addresses, run kubectl delete addressleases --all")
	}
	return everywhere
}

// checkWhereaboutsStopped warns if Weft is withdrawn or gone, but has not returned the imported addresses.
func (d *ClusterDoctor) checkWhereaboutsStopped(ctx context.Context) {
	remedy := "once no pod has an address from Weft, run kubectl delete validatingadmissionpolicybinding,validatingadmissionpolicy " + takeover.Policy
	for _, agent := range d.agents {
		if !agent.Removing() {
			return
		}
		remedy = "run weft ipam export"
	}
	bindings := rest.NewResource("ValidatingAdmissionPolicyBinding", "admissionregistration.k8s.io/v1", "validatingadmissionpolicybindings")
	found, err := d.api.Find(ctx, rest.Query{Resource: bindings, Fields: "metadata.name=" + takeover.Policy})
	if err != nil && !cluster.NotServed(err) {
		d.Skip("whether weft ipam import has stopped whereabouts: %v", err)
	}
	if len(found) > 0 {
		d.Add(ResultWarn, checks.Removal, "weft ipam import has stopped whereabouts, and no agent replaces it, so pods on its networks cannot start", remedy)
	}
}
