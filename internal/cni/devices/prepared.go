// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package devices

import (
	"cmp"
	"maps"
	"slices"
)

// Prepared holds the devices that the caller's own DRA driver has prepared for a pod. They need no ResourceSlice.
// The zero value stands for no such driver.
type Prepared struct {
	Driver  string
	Devices []PreparedDevice // only those that have an ID
}

// PreparedDevice is one of those devices.
type PreparedDevice struct {
	Name     string // in the claim's allocation
	Resource string // the resourceName that selects its pool
	ID       string
}

// id returns the ID of the named device, or "" if it has none.
func (p Prepared) id(name string) string {
	for _, d := range p.Devices {
		if d.Name == name {
			return d.ID
		}
	}
	return ""
}

// byResource returns the IDs of the devices, in the order of the allocation results that name them. Devices without
// a result follow, sorted. It omits those in taken: the device of an extended resource would otherwise have two resource
// names, and two networks could draw it.
func (p Prepared) byResource(allocated []Result, taken map[string][]string) map[string][]string {
	var order []string
	for _, r := range allocated {
		order = append(order, r.Device)
	}
	sorted := slices.SortedFunc(slices.Values(p.Devices), func(a, b PreparedDevice) int {
		return cmp.Or(cmp.Compare(rank(order, a.Name), rank(order, b.Name)), cmp.Compare(a.ID, b.ID))
	})

	takenIDs := slices.Concat(slices.Collect(maps.Values(taken))...)
	found := map[string][]string{}
	for _, d := range sorted {
		ids := found[d.Resource]
		if !slices.Contains(takenIDs, d.ID) {
			ids = append(ids, d.ID)
		}
		found[d.Resource] = ids // also if it is empty, to show that the resource exists
	}
	return found
}
