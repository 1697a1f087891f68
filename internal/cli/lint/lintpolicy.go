// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cli/traffic"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/rule"
)

// networkPolicy is a MultiNetworkPolicy and its manifest.
type networkPolicy struct {
	*policy.Policy
	source manifests.Object
}

// addPolicy returns the policy's name in findings.
func (w *World) addPolicy(o manifests.Object) (object string) {
	p, err := traffic.ParsePolicy(o, w.Set.Namespace)
	if err != nil {
		w.found = append(w.found, newFinding(rule.InvalidManifest.At("document", "", err.Error()), sourceAt(o.Place)))
		return policy.Kind
	}
	w.policies = append(w.policies, networkPolicy{p, o})
	return p.Object()
}

func (w *World) checkPolicies() (found []Finding) {
	for _, p := range w.policies {
		findings := slices.Clone(p.Findings)
		if p.ImpliedIngress {
			findings = append(findings, rule.ImplicitPolicyTypes.At(p.Object(), "spec.policyTypes",
				"is missing, so Weft denies all ingress, which multi-networkpolicy-iptables would allow; list the directions to isolate"))
		}
		for _, network := range p.Networks {
			if namespace, name, _ := strings.Cut(network, "/"); !w.Set.NAD(plan.NADRef{Namespace: namespace, Name: name}).Found {
				findings = append(findings, rule.IneffectivePolicy.At(p.Object(), "annotation "+policy.ForAnnotation, nadKind+" "+network+" does not exist"))
			}
		}
		for _, f := range findings {
			found = append(found, locateIn(p.source, f))
		}
	}
	return found
}

// writeFilters prints the filters that are in force.
func (p *PodPlan) writeFilters(page *output.Page) {
	filters := slices.Clone(p.Filters)
	for _, s := range p.Sandboxes {
		filters = append(filters, s.Filters...)
	}
	for _, f := range filters {
		if !slices.ContainsFunc(p.PolicyFaults, func(fault debug.PolicyFault) bool { return fault.Interface == f.Interface }) {
			page.Line("  %s is filtered by %s; packets dropped: %d ingress, %d egress",
				f.Interface, strings.Join(f.Policies, ", "), f.DroppedIngress, f.DroppedEgress)
		}
	}
}

// locateIn adds the position of a finding's field in a manifest.
func locateIn(o manifests.Object, f rule.Finding) Finding {
	line := fieldLine(o.Node, strings.Replace(f.Field, "annotation ", "metadata.annotations.", 1))
	return newFinding(f, &Source{File: o.Place.File, Line: o.Offset + line})
}
