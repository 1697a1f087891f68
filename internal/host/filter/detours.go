// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package filter

import (
	"net/netip"
	"slices"
)

// Secondary is one of a pod's secondary links, with or without a filter.
type Secondary struct {
	Name, Bridged string // as in Link
	Addresses     []netip.Addr
}

// Detours are the ways around a link's filter. Linux accepts a packet for any of a pod's addresses on any link, and
// answers ARP for them on each. So on a shared segment, even an honest peer may send to the wrong link.
type Detours struct {
	Via []string     // the pod's other secondary links
	To  []netip.Addr // the addresses that only the filtered link has
}

// CloseDetours makes the filter also judge the packets for the link's addresses that arrive on the pod's other
// secondary links. Set the sides first.
func (l *Link) CloseDetours(all []Secondary) {
	var own, foreign []netip.Addr
	var via []string
	for _, s := range all {
		if s.Name == l.Name {
			own = append(own, s.Addresses...)
			continue
		}
		foreign = append(foreign, s.Addresses...)
		via = append(via, s.Name)
		if s.Bridged != "" {
			via = append(via, s.Bridged)
		}
	}

	own = slices.DeleteFunc(own, func(a netip.Addr) bool { return slices.Contains(foreign, a) })
	if l.Sides[Ingress].Isolated && len(via) > 0 && len(own) > 0 {
		l.Detours = Detours{Via: via, To: own}
	}
}
