// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
)

// checkPolicies reports the links that are not filtered as their MultiNetworkPolicies ask.
func (ex *examination) checkPolicies(ctx context.Context) {
	found, _ := cluster.Unenforced(ctx, ex.api, ex.pod, ex.agent) // readEvents has reported the error
	for _, u := range found {
		id := cause.PolicyNotEnforced
		if u.Cut {
			id = cause.PolicyRulesCut
		}
		ex.fail(newFailure(id, "its network policies are not enforced as written: "+u.String()))
	}
}

// addPolicyFaults is checkPolicies for the answer of the pod's agent.
func (d *Diagnosis) addPolicyFaults(faults []debug.PolicyFault) {
	for _, f := range faults {
		d.fail(newFailure(cause.PolicyNotEnforced, f.Message))
	}
}
