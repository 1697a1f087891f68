// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/agent/enforce"
	"github.com/weftnet/weft/internal/agent/netdriver"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
)

func (a *Agent) addPolicy(log *slog.Logger) {
	a.policy = enforce.New(enforce.Options{Cluster: a.cluster, Records: a.observer, Claimed: a.claimedNetworks}, log)
	a.metrics.Policy(a.policy.Dropped)
	a.view.Filters = func(s *recordwatch.Sandbox) (all []debug.Filter) {
		for _, f := range a.policy.Filters(s) {
			all = append(all, debug.Filter{
				Network: f.Network, Interface: f.Name, Policies: f.Policies,
				DroppedIngress: f.Dropped[filter.Ingress], DroppedEgress: f.Dropped[filter.Egress],
			})
		}
		return all
	}
	if a.driver != nil {
		a.driver.UsePolicy(a.policy.Admit)
	}
}

// needsFilters reports whether a planned pod has links that a policy could select.
func (a *Agent) needsFilters(p *plan.Plan) bool {
	if a.policy == nil || p == nil {
		return false
	}
	claimed, err := a.claimedLinks(p.PodUID)
	return err != nil || len(claimed) > 0 || slices.ContainsFunc(p.Attachments, func(a plan.Attachment) bool { return enforce.Governs(&a) })
}

// ensureFilters serves VerbPolicy. It also runs before a successful ADD is reported, when the plugins' links are known.
func (a *Agent) ensureFilters(ctx context.Context, req *protocol.Request) *protocol.Error {
	var sandbox plan.Sandbox
	isNAD := func(a protocol.ReportAttachment) bool { return facts.IsNAD(a.Network) }
	switch {
	case a.policy == nil:
		return nil
	case req.Verb == protocol.VerbPolicy:
		sandbox = req.Policy.Sandbox
	case req.Verb == protocol.VerbReport && req.Report.Error == nil && slices.ContainsFunc(req.Report.Attachments, isNAD):
		sandbox = req.Report.Sandbox
	default:
		return nil
	}
	if err := a.policy.Ensure(ctx, journal.Key(sandbox.ContainerID+"-"+sandbox.IfName)); err != nil {
		return protocol.NewError(cause.PolicyNotEnforced.Mark(cnierr.New(cnierr.TryLater, "", "", "cannot enforce network policies: %v", err)))
	}
	return nil
}

// claimedLinks returns a pod's claimed links that have an ipamNetwork.
func (a *Agent) claimedLinks(podUID string) ([]netdriver.Link, error) {
	if a.driver == nil {
		return nil, nil
	}
	return a.driver.NetworkLinks(podUID)
}

// claimedIn is claimedLinks for a sandbox. A device that a NAD attaches has the name of that attachment.
func (a *Agent) claimedIn(s *recordwatch.Sandbox) ([]netdriver.Link, error) {
	links, err := a.claimedLinks(s.PodUID)
	for i, l := range links {
		for _, by := range s.Attachments {
			if by.DeviceID != "" && by.DeviceID == l.DeviceID && !by.Undone {
				links[i].Name = by.IfName
			}
		}
	}
	return links, err
}

func (a *Agent) claimedNetworks(s *recordwatch.Sandbox) (all []enforce.Link, _ error) {
	links, err := a.claimedIn(s)
	for _, l := range links {
		all = append(all, enforce.Link{Name: l.Name, Network: l.Network})
	}
	return all, err
}

// claimedStatus describes claimed links like attachments, so that network-status lists them and rules match them.
func (a *Agent) claimedStatus(s *recordwatch.Sandbox) (all []protocol.ReportAttachment, _ error) {
	links, err := a.claimedIn(s)
	for _, l := range links {
		type link struct {
			Name    string `json:"name"`
			Sandbox string `json:"sandbox"`
		}
		result := struct {
			Interfaces []link         `json:"interfaces"`
			IPs        []ipam.Address `json:"ips"`
		}{Interfaces: []link{{l.Name, s.Body.Sandbox.Netns}}}
		for _, addr := range l.Addrs {
			result.IPs = append(result.IPs, ipam.Address{Address: addr})
		}
		raw, _ := json.Marshal(result) // cannot fail
		all = append(all, protocol.ReportAttachment{Network: l.Network, IfName: l.Name, CNIVersion: "1.0.0", Result: raw})
	}
	return all, err
}
