// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package pool assigns devices to pools. It does no I/O.
//
// A device is in at most one pool: the alphabetically first whose filter matches. A pool without a
// filter is omitted, an empty filter matches everything, and a pool without devices is still returned.
//
// A prepared device stays in the pool it was prepared from, even if the filters change or its manager
// stops reporting it. It is withheld if that pool is removed or its allocations disagree.
package pool

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
)

// Reason explains why a device is withheld.
type Reason string

// Reasons.
const (
	Ambiguous Reason = "the claims that hold it name different pools"
	Unnamed   Reason = "a claim holds it, but the claim's device pool is unknown"
	Gone      Reason = "a claim still holds it, but its pool has been removed or has no filter"
)

// Withheld is a prepared device that is in no pool.
type Withheld struct {
	Device string
	Reason Reason
	Pools  []string // of its allocations, sorted
}

// Conflict is a device that matches several pools.
type Conflict struct {
	Device string
	Pool   string   // the chosen pool; empty if withheld
	Pools  []string // all matching pools, sorted
}

// Assignment is the result of Assign. Lists are sorted by device name.
type Assignment struct {
	Pools     map[string][]device.Device
	Withheld  []Withheld
	Conflicts []Conflict
}

// Assign puts each device in its pool. If names repeat, the first device wins.
func Assign(devices []device.Device, allocations []device.Allocation, pools []v2alpha1.DevicePool) Assignment {
	offered := withFilter(pools)
	out := Assignment{Pools: make(map[string][]device.Device, len(offered))}
	for _, p := range offered {
		out.Pools[p.Name] = nil
	}
	pins := pinsOf(allocations)
	for _, d := range known(devices, allocations) {
		matching := matchesOf(d, offered)
		chosen := ""
		if len(matching) > 0 {
			chosen = matching[0]
		}
		if pin, ok := pins[d.Name()]; ok {
			var reason Reason
			chosen, reason = pinned(pin, out.Pools)
			if reason != "" {
				out.Withheld = append(out.Withheld, Withheld{Device: d.Name(), Reason: reason, Pools: pin})
			}
		}
		if chosen != "" {
			out.Pools[chosen] = append(out.Pools[chosen], d)
		}
		if len(matching) > 1 {
			out.Conflicts = append(out.Conflicts, Conflict{Device: d.Name(), Pool: chosen, Pools: matching})
		}
	}
	return out
}

// withFilter returns the pools that have a filter, sorted by name.
func withFilter(pools []v2alpha1.DevicePool) []v2alpha1.DevicePool {
	var with []v2alpha1.DevicePool
	for _, p := range pools {
		if p.Filter != nil {
			with = append(with, p)
		}
	}
	slices.SortStableFunc(with, func(a, b v2alpha1.DevicePool) int { return strings.Compare(a.Name, b.Name) })
	// Validation rejects duplicate names, but never advertise a device twice.
	return slices.CompactFunc(with, func(a, b v2alpha1.DevicePool) bool { return a.Name == b.Name })
}

// pinsOf returns the sorted pool names of each device's allocations.
func pinsOf(allocations []device.Allocation) map[string][]string {
	pins := map[string][]string{}
	for _, a := range allocations {
		if at, found := slices.BinarySearch(pins[a.DeviceName], a.Pool); !found {
			pins[a.DeviceName] = slices.Insert(pins[a.DeviceName], at, a.Pool)
		}
	}
	return pins
}

// pinned returns a prepared device's pool, or the reason it has none.
func pinned(pin []string, offered map[string][]device.Device) (string, Reason) {
	switch {
	case pin[0] == "":
		return "", Unnamed
	case len(pin) > 1:
		return "", Ambiguous
	}
	if _, there := offered[pin[0]]; !there {
		return "", Gone
	}
	return pin[0], ""
}

// known returns the discovered and the prepared devices, sorted by name.
func known(devices []device.Device, allocations []device.Allocation) []device.Device {
	named := make(map[string]device.Device, len(devices))
	for _, d := range devices {
		if d != nil && named[d.Name()] == nil {
			named[d.Name()] = d
		}
	}
	for _, a := range allocations {
		// Skip inconsistent rows: claims refer to devices by name.
		if named[a.DeviceName] == nil && a.PreparedDevice != nil && a.PreparedDevice.Name() == a.DeviceName {
			named[a.DeviceName] = a.PreparedDevice
		}
	}
	return slices.SortedFunc(maps.Values(named), func(a, b device.Device) int { return cmp.Compare(a.Name(), b.Name()) })
}

// matchesOf returns the pools whose filter matches the device.
func matchesOf(d device.Device, offered []v2alpha1.DevicePool) []string {
	var names []string
	for _, p := range offered {
		managers := p.Filter.DeviceManagers
		if (len(managers) == 0 || slices.Contains(managers, string(d.Manager()))) && d.Matches(p.Filter) {
			names = append(names, p.Name)
		}
	}
	return names
}
