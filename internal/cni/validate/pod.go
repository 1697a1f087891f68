// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/rule"
)

// Request is one element of a pod's network annotations.
type Request struct {
	selection.Element
	Network plan.NADRef
	Field   string // such as "annotation k8s.v1.cni.cncf.io/networks[0]"
	Primary bool   // it replaces the default network
}

// InMultusNamespace reports whether the request names a default network without a namespace. Only the nodes know
// for certain which namespace that means.
func (r Request) InMultusNamespace() bool { return r.Primary && r.Namespace == "" }

// Requests returns the elements of a pod's valid annotations. multusNamespace is the namespace of an
// unqualified default network.
func Requests(pod *plan.Pod, multusNamespace string) (all []Request) {
	for _, key := range []string{plan.DefaultNetworkAnnotation, plan.NetworksAnnotation} {
		namespace := pod.Namespace
		if key == plan.DefaultNetworkAnnotation {
			namespace = multusNamespace
		}
		elements, _, _ := selection.Parse(pod.Annotations[key]) // the planner reports errors
		for _, e := range elements {
			all = append(all, Request{
				Element: e,
				Network: plan.NADRef{Namespace: cmp.Or(e.Namespace, namespace), Name: e.Name},
				Field:   fmt.Sprintf("annotation %s[%d]", key, e.Index),
				Primary: key == plan.DefaultNetworkAnnotation,
			})
		}
	}
	return all
}

// Warnings completes the warnings that plan.Make returned for in. It adds those about the plugins of
// the requested networks, gives each its rule, and drops those that their object suppresses.
func Warnings(in plan.Input, planned []cnierr.Warning) []cnierr.Warning {
	all := slices.Clone(planned)
	ignores := map[string]string{} // by object
	add := func(found []rule.Finding) {
		for _, f := range found {
			all = append(all, cnierr.Warning{Rule: f.Rule, Object: f.Object, Field: f.Field, Text: f.Text, Refuses: f.Severity == rule.Fault})
		}
	}

	for ref, nad := range in.NADs {
		ignores[NADObject(ref)] = nad.IgnoreRules
	}
	if in.Pod != nil {
		pod := PodObject(in.Pod.Namespace, in.Pod.Name)
		ignores[pod] = in.Pod.Annotations[rule.IgnoreAnnotation]
		add(rule.CheckIgnore(pod, ignores[pod]))
		networks := map[plan.NADRef]*Addressing{}
		requests := Requests(in.Pod, in.Conf.MultusNamespace)
		for _, r := range requests {
			if networks[r.Network] == nil {
				nad := in.NADs[r.Network]
				a, found := checkPlugins(r.Network, nad, func(need plan.Need) plan.File { return in.Files[need] })
				networks[r.Network] = &a
				add(append(found, rule.CheckIgnore(a.Object, nad.IgnoreRules)...))
			}
			add(checkRequest(pod, r, networks[r.Network]))
		}
		add(checkTogether(in, requests, networks))
	}

	for i, w := range all {
		all[i].Rule = ruleOf(w)
	}
	return slices.DeleteFunc(all, func(w cnierr.Warning) bool { return rule.Ignored(ignores[w.Object], w.Rule) })
}

// checkRequest compares the addresses that a pod requests with those that its network can give.
func checkRequest(pod string, r Request, network *Addressing) (found []rule.Finding) {
	warn := func(id rule.ID, field, format string, args ...any) {
		if len(found) < maxWarnings {
			found = append(found, id.At(pod, field, fmt.Sprintf(format, args...)))
		}
	}
	if network.needsIPs && len(r.IPs) == 0 && !hasIPs(r.CNIArgs) {
		warn(rule.NoAddress, r.Field, "gets no address, because %s uses static IPAM without addresses; request one with \"ips\"", network.Object)
	}
	if len(r.IPs) == 0 {
		return found
	}
	usable := network.Usable()
	for i, ip := range r.IPs {
		field := fmt.Sprintf("%s.ips[%d]", r.Field, i)
		host, _, hasLength := strings.Cut(ip, "/")
		addr, _ := netip.ParseAddr(host) // selection has validated it
		switch {
		case network.IPAM == static && !hasLength:
			warn(rule.QuestionableAnnotation, field, "the static IPAM plugin needs a prefix length; write %s/LENGTH", ip)
		case len(usable) == 0 || usable.Contains(addr) || slices.Contains(network.Routers, addr):
		case network.IPAM == hostLocal:
			warn(rule.AddressOutsideRange, field, "%s is outside the ranges %s of %s, so host-local will reject it",
				addr, cnierr.Bound(usable.String(), 256), network.Object)
		case network.IPAM == ipam.Type && hasLength:
			warn(rule.AddressOutsideRange, field, "%s is not a usable address of %s, so the pod gets it in addition to an allocated one", addr, network.Object)
		}
	}
	return found
}

// hasIPs reports whether an args.cni object requests addresses.
func hasIPs(cniArgs json.RawMessage) bool {
	var args struct{ IPs []struct{} }
	_ = json.Unmarshal(cniArgs, &args) // only the length is needed
	return len(args.IPs) > 0
}
