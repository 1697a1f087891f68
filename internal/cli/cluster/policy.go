// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/kube/rest"
)

// PoliciesOff reports whether the agent is known not to enforce MultiNetworkPolicies. a may be nil.
func (a *Agent) PoliciesOff() bool { return a != nil && a.Report != nil && !a.Report.Policy }

// IsPolicyDaemon reports whether a DaemonSet's name is that of another project's enforcer of MultiNetworkPolicies.
func IsPolicyDaemon(name string) bool {
	return strings.Contains(name, "multi-networkpolicy") || strings.Contains(name, "multus-networkpolicy")
}

// PolicyDoubt returns why the agent may not enforce MultiNetworkPolicies, or may not report where it does not.
// It returns "" if its report can be relied on. a may be nil.
func (a *Agent) PolicyDoubt() string {
	switch problem, _ := a.Problem(); {
	case a.PoliciesOff():
		return "Weft does not enforce policies (Helm value policy.enabled)"
	case problem != "":
		return problem
	case a.Report == nil || a.Report.Unenforced == nil:
		return "the agent does not report which pods it filters"
	}
	return ""
}

// Unenforced returns why a pod is not filtered as its policies ask, by network. The answer is that of the pod's
// agent. It comes from the node report or, for users who cannot read that, from the pod's events. agent may be nil.
func Unenforced(ctx context.Context, api rest.Finder, pod *corev1.Pod, agent *Agent) (nodereport.UnenforcedPods, error) {
	name := pod.Namespace + "/" + pod.Name
	if agent != nil && agent.Report != nil && agent.Report.Unenforced != nil {
		return agent.Report.Unenforced.Of(name), nil
	}
	const slack = 2 * time.Minute // the agent repeats the event once per window
	events, err := rest.List[corev1.Event](ctx, api, rest.Query{
		Resource:  rest.Events(),
		Namespace: pod.Namespace,
		Fields:    "involvedObject.uid=" + string(pod.UID) + ",reason=" + string(cause.PolicyNotEnforced),
	})
	var all nodereport.UnenforcedPods
	for _, e := range events {
		detail := cause.FromAnnotations(e.Annotations)
		fault := nodereport.Unenforced{Network: detail.Network, Why: "according to a recent event, " + e.Message, Cut: detail.Cause == cause.PolicyRulesCut}
		known := slices.ContainsFunc(all, func(u nodereport.Unenforced) bool { return u.Network == fault.Network })
		if !known && time.Since(cmp.Or(e.LastTimestamp.Time, e.CreationTimestamp.Time)) < rest.EventWindow+slack {
			all = all.With(name, fault)
		}
	}
	return all, err
}
