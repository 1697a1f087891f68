// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import "github.com/weftnet/weft/internal/facts"

// StackOf describes how the links of one namespace are built on each other.
func StackOf(links []Link) facts.Stack {
	byIndex := make(map[int]*Link, len(links))
	for i := range links {
		byIndex[links[i].Index] = &links[i]
	}
	stack := facts.Stack{}
	for i := range links {
		l := &links[i]
		wire := facts.Wire{Link: l.Name}
		for upper := l; upper.Lower != 0 && byIndex[upper.Lower] != nil; upper = byIndex[upper.Lower] {
			lower := byIndex[upper.Lower]
			tag := upper.VLAN
			if lower.Kind == "bridge" {
				tag = facts.BridgeVLAN(tag)
			}
			if wire.VLAN != 0 && tag != 0 { // a Wire holds only one tag
				break
			}
			wire = facts.Wire{Link: lower.Name, VLAN: wire.VLAN + tag}
			stack[l.Name] = wire
		}
		for _, name := range l.AltNames {
			stack[name] = wire
		}
	}
	return stack
}
