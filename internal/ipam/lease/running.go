// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
)

// errUnclaimed is retried, but does not delay the repair of leases.
var errUnclaimed = errors.New("cannot keep a running pod's addresses in an IPAMClaim")

// claimRunning gives IPAMClaims the addresses that workloads got before their networks became sticky.
// One pod's failure does not stop the others.
func (k *claimKeeper) claimRunning(ctx context.Context, uses []Use) (first error) {
	for _, u := range uses {
		n := k.node.network(u.Request.Network)
		hasStableName := u.Request.VM || hasOrdinal(u.Pod.Name)
		if !n.Sticky || u.Request.Claim != "" || !hasStableName {
			continue
		}
		held := k.node.holds(func(h *hold) bool { return slices.Contains(u.Request.Tokens, h.holder.Token) && h.claimable(n) })
		if len(held) == 0 || !k.node.healer.live(u) {
			continue
		}
		if err := k.claimHeld(ctx, u, n, held); err != nil {
			first = cmp.Or(first, fmt.Errorf("%w: pod %s: %w", errUnclaimed, u.Pod, err))
		}
	}
	return first
}

// claimable reports whether the agent may give the lease a claim, which it may not while a VM migrates. The
// caller holds Allocator.mu.
func (h *hold) claimable(n Network) bool {
	spec := h.lease.Spec
	if h.lost || spec.Claim != nil || len(spec.Holders) != 1 {
		return false
	}
	return spec.Space == n.Space && ipam.CheckClaimAddress(n.Ranges, h.addr) == nil
}

// claimHeld writes the claim before the leases, so that a lease without a claim shows that work is left.
func (k *claimKeeper) claimHeld(ctx context.Context, u Use, n Network, held []*hold) error {
	r := ipam.Request{Network: n.Name, CNIName: n.CNIName, Interface: u.Request.Interface, Space: n.Space, Ranges: n.Ranges, Sticky: true, VM: u.Request.VM}
	inAnySandbox := Owner{Pod: u.Pod} // the interface keeps its address, so it cannot take over another sandbox's claim
	claims, err := k.stickyClaims(ctx, inAnySandbox, []ipam.Request{r}, nil)
	if err != nil || claims[0] == nil {
		return err
	}
	c := *claims[0]
	if added := c.additions(n.Ranges, held); len(added) > 0 {
		c.Status.IPs = slices.Concat(added, c.Status.IPs)
		if err := k.store.UpdateClaim(ctx, c); err != nil {
			return err
		}
	}
	for _, h := range held {
		if !slices.Contains(c.Addresses(), h.addr) {
			continue
		}
		l := withHolders(h.lease, h.lease.Spec.Holders)
		l.Spec.Claim = c.reference()
		stored, err := k.store.Update(ctx, l)
		if err != nil {
			return err
		}
		k.node.Observe(stored.Name, stored) // so that the pod's next interface finds this claim in use
	}
	return nil
}

// additions returns the entries of status.ips for the held addresses. It skips a range in which the claim keeps
// another address: sticky was then turned off by mistake, and the next start brings that one back.
func (c Claim) additions(ranges []ipam.Range, held []*hold) (entries []string) {
	for _, h := range held {
		from := ranges[slices.IndexFunc(ranges, func(from ipam.Range) bool { return from.Contains(h.addr) })]
		another := func(addr netip.Addr) bool { return addr != h.addr && from.Contains(addr) }
		if !slices.Contains(c.Addresses(), h.addr) && !slices.ContainsFunc(c.kept(), another) {
			entries = append(entries, from.Address(h.addr).Address.String())
		}
	}
	return entries
}
