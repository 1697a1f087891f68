// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/policy"
)

const policyCheck = "policies"

// checkPolicies returns the MultiNetworkPolicies, and warns if agents do not enforce them.
func (d *clusterDoctor) checkPolicies(ctx context.Context) []rest.Object {
	all, err := d.api.List(ctx, rest.Policies(), "")
	if err != nil && !cluster.NotServed(err) {
		d.skip("MultiNetworkPolicies: %v", err)
	}
	var open []string
	for node, agent := range d.agents {
		if agent.Report != nil && !agent.Report.Policy {
			open = append(open, node)
		}
	}
	switch slices.Sort(open); {
	case len(d.agents) == 0 || !slices.ContainsFunc(all, d.needsEnforcer):
	case len(open) == 0:
		d.ok(policyCheck, "the agents enforce the MultiNetworkPolicies")
	case slices.ContainsFunc(open, func(node string) bool { return isOn(d.agents[node], policyVariable) }): // checkVersions reports it
	case d.otherEnforcer != "":
		d.info(policyCheck, "%s enforces the MultiNetworkPolicies; the Helm value policy.enabled replaces it", d.otherEnforcer)
	default:
		d.add(ResultWarn, policyCheck, "nothing enforces the MultiNetworkPolicies on "+output.Some(open), "set the Helm value policy.enabled=true")
	}
	return all
}

// needsEnforcer reports whether a policy names a NAD whose plugins do not enforce it.
func (d *clusterDoctor) needsEnforcer(o rest.Object) bool {
	var object policy.Object
	_ = json.Unmarshal(o.Raw, &object) // the API server has validated the metadata
	networks := policy.Parse(&object).Networks
	return slices.ContainsFunc(d.nads, func(nad rest.Object) bool {
		if !slices.Contains(networks, nad.Meta.Namespace+"/"+nad.Meta.Name) {
			return false
		}
		parsed, _ := netconf.ParseNetwork([]byte(get.ParseNetwork(nad).Config), "") // lint reports errors
		return !slices.ContainsFunc(parsed.Plugins, func(p netconf.Plugin) bool { return p.Traits().OwnPolicies })
	})
}

func isPolicyDaemon(name string) bool {
	return strings.Contains(name, "multi-networkpolicy") || strings.Contains(name, "multus-networkpolicy")
}
