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
	Pods    []string `json:"pods"` // namespace/name
}

func (u Unenforced) String() string {
	if u.Network == "" {
		return u.Why
	}
	return "network " + u.Network + ": " + u.Why
}

// maxReasons bounds the annotation. Further pods share one group.
const maxReasons = 32

// With adds a pod. The result is sorted, so that the same faults cause no write.
func (u UnenforcedPods) With(pod, network, why string) UnenforcedPods {
	find := func() (int, bool) {
		return slices.BinarySearchFunc(u, Unenforced{Network: network, Why: why}, func(a, b Unenforced) int {
			return cmp.Or(cmp.Compare(a.Network, b.Network), cmp.Compare(a.Why, b.Why))
		})
	}
	i, exists := find()
	if !exists && len(u) >= maxReasons {
		why = "the pod's PolicyNotEnforced event has the reason"
		i, exists = find()
	}
	if !exists {
		u = slices.Insert(u, i, Unenforced{Network: network, Why: why})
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
