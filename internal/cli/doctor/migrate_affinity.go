// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// multusSwitch keeps Multus off the nodes with the label multus=off.
func multusSwitch() corev1.NodeSelectorRequirement {
	return corev1.NodeSelectorRequirement{Key: "multus", Operator: corev1.NodeSelectorOpNotIn, Values: []string{"off"}}
}

func isSwitch(r corev1.NodeSelectorRequirement) bool { return reflect.DeepEqual(r, multusSwitch()) }

// terms returns the alternatives of which a node must meet one. a may be nil.
func terms(a *corev1.Affinity) []corev1.NodeSelectorTerm {
	if a == nil || a.NodeAffinity == nil || a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return nil
	}
	return a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
}

// withTerms returns a copy of a with other terms, or nil if nothing is left.
func withTerms(a *corev1.Affinity, all []corev1.NodeSelectorTerm) *corev1.Affinity {
	a = cmp.Or(a.DeepCopy(), &corev1.Affinity{})
	a.NodeAffinity = cmp.Or(a.NodeAffinity, &corev1.NodeAffinity{})
	a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = nil
	if len(all) > 0 {
		a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{NodeSelectorTerms: all}
	}
	if reflect.ValueOf(*a.NodeAffinity).IsZero() {
		a.NodeAffinity = nil
	}
	if *a == (corev1.Affinity{}) {
		return nil
	}
	return a
}

func hasSwitch(a *corev1.Affinity) bool {
	return slices.ContainsFunc(terms(a), func(t corev1.NodeSelectorTerm) bool { return slices.ContainsFunc(t.MatchExpressions, isSwitch) })
}

// withSwitch adds multusSwitch to each term, unless it is there.
func withSwitch(a *corev1.Affinity) *corev1.Affinity {
	all := terms(withoutSwitch(a))
	if len(all) == 0 {
		all = []corev1.NodeSelectorTerm{{}}
	}
	for i := range all {
		all[i].MatchExpressions = append(all[i].MatchExpressions, multusSwitch())
	}
	return withTerms(a, all)
}

func withoutSwitch(a *corev1.Affinity) *corev1.Affinity {
	var all []corev1.NodeSelectorTerm
	for _, t := range terms(a.DeepCopy()) {
		t.MatchExpressions = slices.DeleteFunc(t.MatchExpressions, isSwitch)
		if len(t.MatchExpressions)+len(t.MatchFields) > 0 {
			all = append(all, t)
		}
	}
	return withTerms(a, all)
}
