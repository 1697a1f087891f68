// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"context"
	"fmt"
	"io"
	"math/big"
	"net/netip"
	"slices"
	"strconv"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

// PoolList is the output of get pools.
type PoolList struct {
	Pools  []Pool   `json:"pools"`
	Unseen []string `json:"unseen"`
}

// A Pool is one range of a network whose addresses Weft allocates, or its part for some nodes.
type Pool struct {
	Namespace string        `json:"namespace"`
	Name      string        `json:"name"`            // of the NAD
	Space     string        `json:"space,omitempty"` // network_name
	Range     netip.Prefix  `json:"range,omitzero"`
	Nodes     ipam.Selector `json:"nodes,omitempty"` // the labels of the nodes that use it
	Usable    ipam.Set      `json:"usable"`
	Order     ipam.Order    `json:"order,omitempty"` // if the network decides it
	Size      *big.Int      `json:"size"`
	// Used counts the leases in Usable, including those of other networks in the space.
	Used int      `json:"used"`
	Free *big.Int `json:"free"`
	// Problem is set if the network's IPAM configuration is invalid.
	Problem string `json:"problem,omitempty"`
}

// ListPools lists the pools of the NADs that r selects.
func ListPools(ctx context.Context, api rest.Finder, r Request) (output.Result, error) {
	nads, err := r.Select(api, rest.NADs()).List(ctx, rest.NADs(), r.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	var agents map[string]*cluster.Agent
	var agentsErr error
	if len(NeededPlugins(nads)[ipam.TypeWhereabouts]) > 0 {
		agents, agentsErr = cluster.Agents(ctx, api)
	}
	l := Pools(nads, agents)
	if agentsErr != nil {
		l.Unseen = append(l.Unseen, "whether Weft has taken over the whereabouts networks: "+agentsErr.Error())
	}
	switch err := l.CountLeases(ctx, api); {
	case cluster.NotServed(err):
		return output.Result{}, fmt.Errorf("no IP address pools: the AddressLease CRD is not installed; %s", EnableIPAM)
	case err != nil:
		return output.Result{}, err
	}
	return output.Result{
		Value: l,
		Notes: l.Unseen,
		Names: slices.Compact(Keep(r, &l.Pools, func(p Pool) string { return p.Name })),
		Table: func(w io.Writer) error { return output.Table(w, narrow(l.rows(), 1)) },
		Wide:  func(w io.Writer) error { return output.Table(w, l.rows()) },
	}, nil
}

// EnableIPAM is the remedy for a cluster or node without Weft's IPAM.
const EnableIPAM = "set the Helm value ipam.enabled=true, or add the kustomize component deploy/ipam"

// Pools returns the pools of nads, without their usage. A whereabouts network counts once an agent
// has taken it over.
func Pools(nads []rest.Object, agents map[string]*cluster.Agent) *PoolList {
	takenOver := false
	for _, a := range agents {
		takenOver = takenOver || a.Allocates(ipam.TypeWhereabouts)
	}
	l := &PoolList{Pools: []Pool{}, Unseen: []string{}}
	for _, nad := range nads {
		if n := ParseNetwork(nad); slices.Contains(n.IPAM, ipam.Type) || (takenOver && slices.Contains(n.IPAM, ipam.TypeWhereabouts)) {
			l.add(n)
		}
	}
	return l
}

func (l *PoolList) add(n Network) {
	p := Pool{Namespace: n.Namespace, Name: n.Name, Usable: ipam.Set{}, Size: new(big.Int), Free: new(big.Int)}
	configs, err := ipam.ParseNetwork([]byte(n.Config), nil)
	if err != nil {
		p.Problem = "spec.config " + ipam.Problems(err)[0].Error()
		l.Pools = append(l.Pools, p)
	}
	for _, c := range configs {
		if c.Path != "" {
			l.Unseen = append(l.Unseen, fmt.Sprintf("the IPAM defaults of network %s/%s: configuration_path is a file on each node", n.Namespace, n.Name))
		}
		for _, r := range c.Pools() {
			size := exactSize(r.Usable)
			l.Pools = append(l.Pools, Pool{
				Namespace: n.Namespace,
				Name:      n.Name,
				Space:     c.Space,
				Order:     c.Order,
				Range:     r.Subnet,
				Nodes:     r.Nodes,
				Usable:    append(ipam.Set{}, r.Usable...),
				Size:      size,
				Free:      size,
			})
		}
	}
}

// exactSize is like Set.Size without its limit, which an IPv6 /63 exceeds.
func exactSize(s ipam.Set) *big.Int {
	sum := big.NewInt(int64(len(s)))
	for _, v := range s {
		sum.Add(sum, new(big.Int).SetBytes(v.Last.AsSlice())).Sub(sum, new(big.Int).SetBytes(v.First.AsSlice()))
	}
	return sum
}

// CountLeases fills in the usage of the pools.
func (l *PoolList) CountLeases(ctx context.Context, api rest.Finder) error {
	leases, err := listLeases(ctx, api)
	if err != nil {
		return err
	}
	addresses := map[string][]ipam.Interval{}
	for _, lease := range leases {
		a := parseIP(lease.Spec.Address)
		addresses[lease.Spec.Space] = append(addresses[lease.Spec.Space], ipam.Interval{First: a, Last: a})
	}
	leased := map[string]ipam.Set{}
	for space, all := range addresses {
		leased[space] = ipam.NewSet(all...)
	}
	for i := range l.Pools {
		p := &l.Pools[i]
		p.Used = int(p.Usable.Intersect(leased[p.Space]).Size())
		p.Free = new(big.Int).Sub(p.Size, big.NewInt(int64(p.Used)))
	}
	return nil
}

func (l *PoolList) rows() [][]string {
	rows := [][]string{{"NAMESPACE", "NETWORK", "SPACE", "RANGE", "SIZE", "USED", "FREE", "USABLE", "PROBLEM"}}
	for _, p := range l.Pools {
		cells := slices.Repeat([]string{"-"}, 6)
		if p.Problem == "" {
			cells = []string{output.Dash(p.Space), p.span(), shortCount(p.Size), strconv.Itoa(p.Used), shortCount(p.Free), p.Usable.String()}
		}
		rows = append(rows, slices.Concat([]string{p.Namespace, p.Name}, cells, []string{p.Problem}))
	}
	if slices.ContainsFunc(l.Pools, func(p Pool) bool { return len(p.Nodes) > 0 }) {
		const afterRange = 4
		rows[0] = slices.Insert(rows[0], afterRange, "NODES")
		for i, p := range l.Pools {
			rows[i+1] = slices.Insert(rows[i+1], afterRange, output.Dash(p.Nodes.String()))
		}
	}
	return rows
}

// span returns the first and last address that the pool counts, as ipam.range writes them.
func (p Pool) span() string {
	if len(p.Usable) == 0 {
		return p.Range.String()
	}
	return fmt.Sprintf("%s-%s/%d", p.Usable[0].First, p.Usable[len(p.Usable)-1].Last, p.Range.Bits())
}

// shortCount rounds the sizes that only IPv6 reaches.
func shortCount(n *big.Int) string {
	if n.BitLen() > 32 {
		return new(big.Float).SetInt(n).Text('e', 1)
	}
	return n.String()
}
