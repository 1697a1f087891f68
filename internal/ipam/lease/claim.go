// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// referencedClaim returns the IPAMClaim that a pod names in ipam-claim-reference.
func (a *Allocator) referencedClaim(ctx context.Context, namespace, name string) (Claim, error) {
	c, err := a.cfg.Store.Claim(ctx, namespace, name)
	if errors.Is(err, ErrMissing) {
		err = fmt.Errorf("%w %s/%s: it does not exist; create it, or remove ipam-claim-reference from the pod", ErrClaim, namespace, name)
	}
	return c, err
}

// fillFromClaim joins the claim's addresses, and adds one for each range that has none. The status is
// written last and conditionally, so of two concurrent pods the loser takes the winner's addresses.
func (a *Allocator) fillFromClaim(ctx context.Context, c Claim, assignments []*assignment) error {
	for round := 1; ; round++ {
		listed, err := match(c, assignments)
		if err != nil {
			return fmt.Errorf("%w %s: %w", ErrClaim, c.reference(), err)
		}
		err = a.fullFirst(len(assignments), func(i int) bool { return a.picker.wasFull(assignments[i]) },
			func(i int) error { return a.leaseFor(ctx, c.reference(), assignments[i], listed[i]) })
		if err != nil || !slices.Contains(listed, netip.Addr{}) {
			return err
		}
		for i, s := range assignments {
			if !listed[i].IsValid() {
				c.Status.IPs = append(c.Status.IPs, s.prefix().String())
			}
		}
		_, err = a.retry(ctx, func() error { return a.cfg.Store.UpdateClaim(ctx, c) })
		if !outdated(err) || round == maxRounds {
			return err
		}
		if c, err = a.cfg.Store.Claim(ctx, c.Namespace, c.Name); err != nil {
			return err
		}
	}
}

// leaseFor fills an assignment with the address that the claim lists, or with a new one if listed is invalid.
func (a *Allocator) leaseFor(ctx context.Context, claim *Reference, s *assignment, listed netip.Addr) error {
	if s.hold != nil { // from an earlier round
		if s.claim.UID != claim.UID {
			return fmt.Errorf("%w %s: it was replaced during the allocation", ErrClaim, claim)
		}
		if !listed.IsValid() || listed == s.hold.addr {
			return nil
		}
		if err := a.drop(ctx, s.hold); err != nil {
			return err
		}
	}
	s.hold, s.claim = nil, claim
	if listed.IsValid() {
		return a.join(ctx, s, listed)
	}
	return a.leaseNew(ctx, s)
}

// match returns the claim's address for each assignment, or the zero Addr if it has none.
func match(c Claim, assignments []*assignment) ([]netip.Addr, error) {
	switch r := assignments[0].request; c.Spec.Network {
	case r.CNIName:
	case "": // KubeVirt's ipam-extensions does not default to the NAD's name
		return nil, fmt.Errorf(`spec.network is empty; set "name": %q in spec.config of network %s, and the same value in the claim`, r.CNIName, r.Network)
	default:
		return nil, fmt.Errorf("spec.network is %q, but the CNI configuration is named %q; correct or delete the claim", c.Spec.Network, r.CNIName)
	}
	left, listed := c.addresses(), make([]netip.Addr, len(assignments))
	// The second pass keeps an address that has since been excluded.
	for _, fits := range []func(*assignment, netip.Addr) bool{(*assignment).allows, (*assignment).inSubnet} {
		for i, s := range assignments {
			j := slices.IndexFunc(left, func(addr netip.Addr) bool { return fits(s, addr) })
			if j >= 0 && !listed[i].IsValid() {
				listed[i] = left[j]
				left = slices.Delete(left, j, j+1)
			}
		}
	}
	for i, s := range assignments {
		switch want := s.from.Requested; {
		case !listed[i].IsValid() && len(left) > 0:
			return nil, fmt.Errorf("status.ips %q has no address in range %s; delete the claim to get a new address", c.Status.IPs, s.from.Subnet)
		case listed[i].IsValid() && want.IsValid() && want != listed[i]:
			return nil, fmt.Errorf("it has address %s, but the pod requests %s; remove the request or delete the claim", listed[i], want)
		}
	}
	return listed, nil
}

func (a *assignment) inSubnet(addr netip.Addr) bool { return a.from.InSubnet(addr) }

// allows reports whether the assignment could get addr as a new address.
func (a *assignment) allows(addr netip.Addr) bool {
	return addr.IsValid() && (addr == a.from.Requested || a.from.Contains(addr))
}
