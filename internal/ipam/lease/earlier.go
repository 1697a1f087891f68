// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v1alpha1"
)

// A claim gets a new address if the network does not allow its old one on the pod's node. The new lease's
// annotation standsInFor lists the old addresses, latest first, so that the claim can return to them.
const standsInFor = v1alpha1.Group + "/stands-in-for"

// Earlier returns the addresses that the lease's workload gets back once its network allows them again.
func Earlier(l *Lease) (addrs []netip.Addr) {
	for text := range strings.FieldsSeq(l.Annotations[standsInFor]) {
		addrs = append(addrs, parseIP(text))
	}
	return addrs
}

// displaced returns the value of standsInFor for a new address of a claim. It is empty if the pod requested
// the new address, because the pod then does not want the old one back.
func displaced(c Claim, asg *assignment) string {
	if asg.from.Requested.IsValid() {
		return ""
	}
	var texts []string
	for _, addr := range c.Addresses() {
		sameFamily := addr.BitLen() == asg.from.Subnet.Addr().BitLen()
		if sameFamily && !inRanges(asg.request.Ranges, addr) {
			texts = append(texts, addr.String())
		}
	}
	return strings.Join(texts, " ")
}

// preferEarlier replaces each of the listed addresses with the one that it stands in for, if the range
// allows that again. It sends no request for a claim without such an address.
func (k *claimKeeper) preferEarlier(ctx context.Context, c Claim, assignments []*assignment, listed, skip []netip.Addr) error {
	for i, asg := range assignments {
		others := slices.DeleteFunc(c.Addresses(), func(addr netip.Addr) bool {
			return !allows(asg.from, addr) || slices.Contains(listed, addr) || slices.Contains(skip, addr)
		})
		if len(others) == 0 {
			continue
		}
		var err error
		if listed[i], err = k.earliest(ctx, c, asg.request.Space, listed[i], others); err != nil {
			return err
		}
	}
	return nil
}

// earliest follows standsInFor from lease to lease, starting at addr and visiting only addresses in others.
// It returns the last address whose lease still belongs to the claim.
func (k *claimKeeper) earliest(ctx context.Context, c Claim, space string, addr netip.Addr, others []netip.Addr) (netip.Addr, error) {
	best := addr
	for {
		l, err := k.store.Get(ctx, Name(space, addr))
		switch {
		case errors.Is(err, ErrMissing):
			return best, nil
		case err != nil:
			return best, err
		case !sameClaim(l.Spec.Claim, c.reference()) || k.node.purposeOf(l) == Foreign:
			return best, nil
		}
		best = addr
		earlier := Earlier(l)
		i := slices.IndexFunc(earlier, func(a netip.Addr) bool { return slices.Contains(others, a) })
		if i < 0 {
			return best, nil
		}
		addr = earlier[i]
		others = slices.DeleteFunc(others, func(a netip.Addr) bool { return a == addr })
	}
}
