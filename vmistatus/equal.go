// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"cmp"
	"slices"
	"strings"
)

// Equal reports whether two statuses are equivalent. Order matters only for the first entry and for
// each entry's first address.
func Equal(a, b []Interface) bool {
	if len(a) != len(b) {
		return false
	}
	if len(a) == 0 {
		return true
	}
	if compareInterfaces(a[0], b[0]) != 0 {
		return false
	}
	x := slices.SortedFunc(slices.Values(a[1:]), compareInterfaces)
	y := slices.SortedFunc(slices.Values(b[1:]), compareInterfaces)
	return slices.CompareFunc(x, y, compareInterfaces) == 0
}

// compareInterfaces is a total order in which only equivalent entries compare equal.
func compareInterfaces(a, b Interface) int {
	if c := cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.MAC, b.MAC), cmp.Compare(a.InterfaceName, b.InterfaceName),
		cmp.Compare(a.IP, b.IP), cmp.Compare(a.PodInterfaceName, b.PodInterfaceName), cmp.Compare(a.QueueCount, b.QueueCount),
		cmp.Compare(a.LinkState, b.LinkState)); c != 0 {
		return c
	}
	if c := compareSets(a.IPs, b.IPs); c != 0 {
		return c
	}
	if len(a.IPs) > 0 && a.IPs[0] != b.IPs[0] { // one of them does not start with ipAddress
		return cmp.Compare(a.IPs[0], b.IPs[0])
	}
	return compareSets(strings.Split(a.InfoSource, separator), strings.Split(b.InfoSource, separator))
}

func compareSets(a, b []string) int {
	return slices.Compare(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func compareWarnings(a, b Warning) int {
	return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Interface, b.Interface), cmp.Compare(a.Text, b.Text))
}
