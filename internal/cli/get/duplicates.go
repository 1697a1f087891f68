// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Shared is what Address.Duplicate says: whether the MAC or the IP is shared, and the other holder's node.
type Shared struct {
	MAC  bool
	Node string
}

func (a *Address) share(address string, other *Address) {
	if a.Duplicate == "" {
		a.Duplicate = address + " is also used by " + other.Holder()
		a.Shared = Shared{address != a.IP, other.Node}
	}
}

// segmentUse is an IP or MAC address on one segment.
type segmentUse struct{ segment, address string }

// duplicateFinder knows the first holder of each address, in each space of a segment.
type duplicateFinder struct {
	api    rest.Finder
	scopes map[string]cluster.Scope // by NAD
	leased map[string]bool          // likewise: it uses weft-ipam
	first  map[segmentUse][]*Address
}

// record marks a and an earlier holder of one of its addresses, if they may not share it.
func (f duplicateFinder) record(ctx context.Context, a *Address, address string) {
	scope := f.scopes[a.Network]
	use := segmentUse{cmp.Or(scope.Segment, a.Network), address}
	i := slices.IndexFunc(f.first[use], func(other *Address) bool { return scope.SharesSpace(f.scopes[other.Network]) })
	if i < 0 {
		f.first[use] = append(f.first[use], a)
		return
	}

	switch other := f.first[use][i]; {
	case other.workload == a.workload, f.replaced(ctx, a):
	case f.replaced(ctx, other):
		f.first[use][i] = a
	default:
		a.share(address, other)
		other.share(address, a)
	}
}

// replaced reports whether a's pod is terminating on a node that is not known to be ready. weft-ipam gives the address
// of such a pod to another only once that pod is silent.
func (f duplicateFinder) replaced(ctx context.Context, a *Address) bool {
	if !a.deleted || !f.leased[a.Network] {
		return false
	}
	nodes, _ := cluster.Nodes(ctx, f.api, rest.Query{Fields: "metadata.name=" + a.Node}) // a tenant may not
	isReady := func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	}
	return !slices.ContainsFunc(nodes, func(n corev1.Node) bool {
		return n.Name == a.Node && slices.ContainsFunc(n.Status.Conditions, isReady)
	})
}

func (l *AddressList) markDuplicates(ctx context.Context, api rest.Finder, nads []rest.Object) {
	f := duplicateFinder{api, map[string]cluster.Scope{}, map[string]bool{}, map[segmentUse][]*Address{}}
	uniqueMACs := map[string]bool{} // not ipvlan, which gives all pods of a node the master's MAC
	for _, nad := range nads {
		n := ParseNetwork(nad)
		if len(n.Types) == 0 {
			continue
		}
		name := n.Namespace + "/" + n.Name
		uniqueMACs[name] = !facts.Plugin(n.Types[0]).SharesMAC
		f.leased[name] = slices.Contains(n.IPAM, ipam.Type)
		f.scopes[name] = cluster.ScopeOf(name, plan.NewNAD(n.Config, nad.Meta.Annotations))
	}

	for i := range l.Addresses {
		if a := &l.Addresses[i]; a.Network != "" && parseIP(a.IP).IsGlobalUnicast() {
			f.record(ctx, a, a.IP)
		}
	}
	for i := range l.Addresses { // second, so that a duplicate IP takes precedence
		if a := &l.Addresses[i]; a.MAC != "" && (uniqueMACs[a.Network] || a.Kind == claimKind) {
			f.record(ctx, a, a.MAC)
		}
	}
}
