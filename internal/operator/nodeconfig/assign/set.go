// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package assign

import (
	"iter"
	"math/bits"
)

// set is a bitset of node indexes. Maps are too large for 50 configs with thousands of nodes each.
type set []uint64

const word = 64

func (s set) has(index int) bool {
	return index/word < len(s) && s[index/word]&(1<<(index%word)) != 0
}

func (s *set) put(index int, yes bool) {
	for index/word >= len(*s) {
		*s = append(*s, 0)
	}
	if yes {
		(*s)[index/word] |= 1 << (index % word)
	} else {
		(*s)[index/word] &^= 1 << (index % word)
	}
}

// nodeIndex numbers nodes and reuses the indexes of removed ones.
type nodeIndex struct {
	nodes []*node
	free  []int
}

func (ni *nodeIndex) add(n *node) {
	if last := len(ni.free) - 1; last >= 0 {
		n.index, ni.free = ni.free[last], ni.free[:last]
		ni.nodes[n.index] = n
		return
	}
	n.index = len(ni.nodes)
	ni.nodes = append(ni.nodes, n)
}

// remove frees the index of a node that is in no set.
func (ni *nodeIndex) remove(n *node) {
	ni.nodes[n.index] = nil
	ni.free = append(ni.free, n.index)
}

// of iterates over s. The caller may remove the current node from s.
func (ni *nodeIndex) of(s set) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		for i, w := range s {
			for ; w != 0; w &= w - 1 {
				if !yield(ni.nodes[i*word+bits.TrailingZeros64(w)]) {
					return
				}
			}
		}
	}
}
