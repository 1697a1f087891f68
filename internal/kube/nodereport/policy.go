// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodereport

import (
	"cmp"
	"slices"
)

// UnenforcedPods lists the running pods that are not filtered as their MultiNetworkPolicies ask.
type UnenforcedPods []Unenforced

// Unenforced is a group of pods with the same fault.
type Unenforced struct {
	Network string   `json:"network,omitempty"` // empty for all
	Why     string   `json:"why"`
	Cut     bool     `json:"cut,omitempty"` // the pods have filters, which allow less than their policies do
	Pods    []string `json:"pods"`          // namespace/name
}

func (u Unenforced) String() string {
	if u.Network == "" {
		return u.Why
	}
	return "network " + u.Network + ": " + u.Why
}

// maxReasons bounds the annotation. Further pods share one group.
const maxReasons = 32

// With adds a pod to the group of a fault. The result is sorted, so that the same faults cause no write.
func (u UnenforcedPods) With(pod string, fault Unenforced) UnenforcedPods {
	find := func() (int, bool) {
		return slices.BinarySearchFunc(u, fault, func(a, b Unenforced) int {
			return cmp.Or(cmp.Compare(a.Network, b.Network), cmp.Compare(a.Why, b.Why))
		})
	}
	i, exists := find()
	if !exists && len(u) >= maxReasons {
		fault.Why = "the pod's PolicyNotEnforced event has the reason"
		if fault.Cut {
			fault.Why = "its filter lacks rules; " + fault.Why
		}
		i, exists = find()
	}
	if !exists {
		u = slices.Insert(u, i, fault)
	}
	if at, listed := slices.BinarySearch(u[i].Pods, pod); !listed {
		u[i].Pods = slices.Insert(u[i].Pods, at, pod)
	}
	return u
}

// Of returns the groups of a pod.
func (u UnenforcedPods) Of(pod string) UnenforcedPods {
	return slices.DeleteFunc(slices.Clone(u), func(group Unenforced) bool { return !slices.Contains(group.Pods, pod) })
}
