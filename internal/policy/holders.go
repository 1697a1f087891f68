// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package policy

import (
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/facts"
)

// Holder is a pod's link with one of its addresses. IP is zero for a link without one.
type Holder struct {
	Pod string // namespace/name
	Address
	Wire facts.Wire
}

// Holders says which pods of one node have which addresses. The zero value is empty.
type Holders struct {
	byIP  map[netip.Addr][]Holder
	wires map[string][]facts.Wire // by network, which has several after an edit of its NAD
}

// NewHolders indexes the links of one node.
func NewHolders(all []Holder) Holders {
	h := Holders{byIP: make(map[netip.Addr][]Holder, len(all)), wires: map[string][]facts.Wire{}}
	for _, one := range all {
		h.byIP[one.IP] = append(h.byIP[one.IP], one)
		if !slices.Contains(h.wires[one.Network], one.Wire) {
			h.wires[one.Network] = append(h.wires[one.Network], one.Wire)
		}
	}
	return h
}

// Instead returns the pod because of which a peer's address does not count for the node's links on a network,
// or "". An address counts unless only other pods have it here, on the peer's network or on the links' wire.
func (h Holders) Instead(network string, peer *Pod, a Address) (other string) {
	for _, one := range h.byIP[a.IP] {
		switch {
		case one.Network != a.Network && !slices.ContainsFunc(h.wires[network], one.Wire.Same):
		case one.Pod == peer.Namespace+"/"+peer.Name:
			return ""
		default:
			other = one.Pod
		}
	}
	return other
}
