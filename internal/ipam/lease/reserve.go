// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/ipam"
)

// Reserve creates a lease for each address that a claim lists without having one, as after a restore
// from backup or a change of network_name. Its arguments may be stale, because Sweep removes a lease
// that no claim lists. It returns the new leases and the first error.
func (c *Collector) Reserve(ctx context.Context, leases []*Lease, claims []Claim, networks []Network) (created []*Lease, first error) {
	type claimAddress struct {
		claim string
		addr  netip.Addr
	}
	exists := map[string]bool{}
	leasedOn := map[claimAddress]string{}
	for _, l := range leases {
		exists[l.Name] = true
		if l.Spec.Claim != nil {
			leasedOn[claimAddress{l.Spec.Claim.String(), addressOf(l.Name)}] = l.Spec.Network
		}
	}
	named := map[string][]Network{}
	for _, n := range networks {
		named[n.CNIName] = append(named[n.CNIName], n)
	}
	for _, claim := range claims {
		for _, addr := range claim.Addresses() {
			n, ok := networkOf(named[claim.Spec.Network], claim.Namespace, addr, leasedOn[claimAddress{claim.reference().String(), addr}])
			if !ok || exists[Name(n.Space, addr)] {
				continue
			}
			l := Object(n.Space, n.Name, addr)
			l.Spec.Claim = claim.reference()
			if _, err := c.store.Create(ctx, l); err == nil {
				created = append(created, l)
			} else if !errors.Is(err, ErrExists) && first == nil {
				first = fmt.Errorf("lease address %s for IPAMClaim %s: %w", addr, l.Spec.Claim, err)
			}
		}
	}
	return created, first
}

// networkOf returns the network of a claim's address. A claim has only the CNI name, which is not
// unique. Unless another lease tells the NAD, those in the claim's namespace come first, and the
// candidates must agree on the space.
func networkOf(named []Network, namespace string, addr netip.Addr, known string) (Network, bool) {
	var local, all []Network
	for _, n := range named {
		if known != "" && n.Name != known || !slices.ContainsFunc(n.Ranges, func(r ipam.Range) bool { return r.InSubnet(addr) }) {
			continue
		}
		all = append(all, n)
		if strings.HasPrefix(n.Name, namespace+"/") {
			local = append(local, n)
		}
	}
	if len(local) > 0 {
		all = local
	}
	excludes := func(n Network) bool {
		return !slices.ContainsFunc(n.Ranges, func(r ipam.Range) bool { return r.Contains(addr) })
	}
	if usable := slices.DeleteFunc(slices.Clone(all), excludes); len(usable) > 0 {
		all = usable // otherwise the address stays reserved until its pod starts, as it would with its lease
	}
	if len(all) == 0 || slices.ContainsFunc(all, func(n Network) bool { return n.Space != all[0].Space }) {
		return Network{}, false
	}
	return all[0], true
}
