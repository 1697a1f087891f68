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
			if wire.VLAN != 0 && upper.VLAN != 0 { // a Wire holds only one tag
				break
			}
			wire = facts.Wire{Link: byIndex[upper.Lower].Name, VLAN: wire.VLAN + upper.VLAN}
			stack[l.Name] = wire
		}
		for _, name := range l.AltNames {
			stack[name] = wire
		}
	}
	return stack
}
