// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

// maxTerms limits a pod's node affinity, whose terms multiply with each network's alternatives.
const maxTerms = 128

// alternative is a list of requirements that must all hold for a node.
type alternative = []corev1.NodeSelectorRequirement

// rangesByNode returns the IPAM configuration in a NAD's spec.config if it depends on node labels, or nil.
func rangesByNode(config string) *ipam.Config {
	all, err := ipam.ParseNetwork([]byte(config), nil)
	if err != nil || len(all) != 1 || len(all[0].Selectors()) == 0 {
		return nil
	}
	return all[0]
}

// placeByRanges limits a pod to the nodes that have a range in each of its networks, and the target of a VM's
// migration to those that have the guest's subnets.
func (c *Controller) placeByRanges(ctx context.Context, namespace string, pod *corev1.Pod, networks []network) (warnings []string) {
	networks = slices.DeleteFunc(slices.Clone(networks), func(n network) bool { return n.byNode == nil })
	if len(networks) == 0 || pod.Spec.NodeName != "" {
		return nil
	}
	guest, err := c.guestAddresses(ctx, namespace, pod)
	if err != nil {
		warnings = append(warnings, fmt.Sprintf("the pod may be scheduled outside its VM's zone: %v", err))
	}
	for _, n := range networks {
		name := n.Namespace + "/" + n.Name
		for _, selectors := range n.byNode.NodesFor(guest[name]) {
			if added := requireOneOf(pod, alternatives(selectors)); !added {
				warnings = append(warnings, fmt.Sprintf("the pod may be scheduled on a node without a range of network %s, "+
					"whose node labels are invalid or need more than %d affinity terms", name, maxTerms))
			}
		}
	}
	return warnings
}

// guestAddresses returns, by network, the addresses of the VM that migrates to a pod. A forged network-status
// only narrows the nodes of its owner's pod.
func (c *Controller) guestAddresses(ctx context.Context, namespace string, pod *corev1.Pod) (map[string][]netip.Addr, error) {
	vmi := metav1.GetControllerOf(pod)
	if vmi == nil || !facts.IsMigrationTarget(pod.Labels, pod.Annotations) {
		return nil, nil
	}
	q := rest.Query{Resource: rest.Pods(), Namespace: namespace, Labels: "kubevirt.io/created-by=" + string(vmi.UID)}
	launchers, err := rest.List[corev1.Pod](ctx, c.cfg.API, q)
	byNetwork := map[string][]netip.Addr{}
	for _, source := range launchers {
		if source.Status.Phase != corev1.PodRunning {
			continue
		}
		for _, a := range netstatus.Addresses(source.Annotations) {
			byNetwork[a.Network] = append(byNetwork[a.Network], a.IP)
		}
	}
	return byNetwork, err
}

// alternatives converts selectors, and joins those that have only one label, by its key. It drops an invalid
// one, which matches no node and would make the API server refuse the pod.
func alternatives(selectors []ipam.Selector) (all []alternative) {
	for _, s := range selectors {
		if _, err := labels.ValidatedSelectorFromSet(labels.Set(s)); err != nil {
			continue
		}
		var next alternative
		for _, key := range slices.Sorted(maps.Keys(s)) {
			next = append(next, corev1.NodeSelectorRequirement{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{s[key]}})
		}
		switch i := slices.IndexFunc(all, func(r alternative) bool { return len(r) == 1 && len(next) == 1 && r[0].Key == next[0].Key }); {
		case i < 0:
			all = append(all, next)
		case !slices.Contains(all[i][0].Values, next[0].Values[0]):
			all[i][0].Values = append(all[i][0].Values, next[0].Values[0])
		}
	}
	return all
}

// requireOneOf replaces each required term with one per alternative, unless it has one already. It changes
// nothing and returns false if there is no alternative, or too many.
func requireOneOf(pod *corev1.Pod, choices []alternative) bool {
	if len(choices) == 0 {
		return false
	}
	required := &nodeAffinity(pod).RequiredDuringSchedulingIgnoredDuringExecution
	before := []corev1.NodeSelectorTerm{{}}
	if *required != nil {
		before = (*required).NodeSelectorTerms
	}
	var terms []corev1.NodeSelectorTerm
	for _, term := range before {
		if (*required != nil && matchesNothing(term)) || slices.ContainsFunc(choices, func(r alternative) bool { return includes(term, r) }) {
			terms = append(terms, term)
			continue
		}
		for _, r := range choices {
			terms = append(terms, corev1.NodeSelectorTerm{MatchExpressions: slices.Concat(term.MatchExpressions, r), MatchFields: term.MatchFields})
		}
		if len(terms) > max(maxTerms, len(before)) {
			return false
		}
	}
	*required = &corev1.NodeSelector{NodeSelectorTerms: terms}
	return true
}

func includes(term corev1.NodeSelectorTerm, all alternative) bool {
	for _, r := range all {
		if !slices.ContainsFunc(term.MatchExpressions, func(has corev1.NodeSelectorRequirement) bool { return reflect.DeepEqual(has, r) }) {
			return false
		}
	}
	return true
}
