// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"net/netip"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// KeepPrimary tells weft-cni to keep the primary network working if another network takes over its
// routes. Only weft-cni can tell whether one does, because plugins choose their routes as they run.
type KeepPrimary struct {
	// Ranges must stay on the primary network. The agent adds the Service ranges to clusterRoutes.
	Ranges []netip.Prefix `json:"ranges,omitempty"`
	// Claimed lists the interfaces of the pod's DRA devices, which count as secondary networks.
	Claimed []string `json:"claimed,omitempty"`
}

// keepPrimary returns nil if the pod opts out, replaces its primary network or has no other. A pod whose last
// secondary network is being detached still has one.
func (p *planner) keepPrimary() *KeepPrimary {
	hasSecondary := len(p.drafts) > 1 || len(p.in.Attached) > 1 || len(p.in.Reserved) > 0
	replacesPrimary := p.def != nil
	if !p.conf.KeepPrimaryRoutes || replacesPrimary || !hasSecondary {
		return nil
	}
	if p.in.Pod != nil && p.in.Pod.Annotations[KeepPrimaryAnnotation] == "false" {
		return nil
	}
	return &KeepPrimary{Ranges: p.conf.ClusterRoutes, Claimed: p.in.Reserved}
}

func (p *planner) checkKeepPrimary() {
	if value := p.in.Pod.Annotations[KeepPrimaryAnnotation]; value != "" && value != "true" && value != "false" {
		p.warn("annotation "+KeepPrimaryAnnotation, `%s has no effect; only "false" turns keepPrimaryRoutes off`, cnierr.Quote(value))
	}
}
