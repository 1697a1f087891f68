// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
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
// joined are the addresses that the interface has for its other ranges.
func (a *Allocator) fillFromClaim(ctx context.Context, c Claim, assignments []*assignment, joined []netip.Addr) error {
	taken, err := a.leasedToOthers(ctx, c, assignments[0].request)
	if err != nil {
		return err
	}
	for round := 1; ; round++ {
		listed, err := match(c, assignments, slices.Concat(joined, taken))
		if err != nil {
			return fmt.Errorf("%w %s: %w%s", ErrClaim, c.reference(), err, c.finalizerHint())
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

// finalizerHint completes the advice to delete the claim.
func (c Claim) finalizerHint() string {
	if len(c.Finalizers) == 0 {
		return ""
	}
	return fmt.Sprintf(" (deleting it also needs the finalizer %s removed)", c.Finalizers[0])
}

// checkNetwork returns an error if the claim is for another network.
func (c Claim) checkNetwork(r *ipam.Request) error {
	switch {
	case c.Spec.Network == r.CNIName:
	case c.Spec.Network == "": // KubeVirt's ipam-extensions does not default to the NAD's name
		return fmt.Errorf(`spec.network is empty; set "name": %q in spec.config of network %s, and the same value in the claim`, r.CNIName, r.Network)
	case !c.follows(r):
		return fmt.Errorf("spec.network is %q, but the CNI configuration is named %q; correct or delete the claim", c.Spec.Network, r.CNIName)
	}
	return nil
}

// match returns the claim's address for each assignment, or the zero Addr if it has none. It ignores the
// addresses in skip.
func match(c Claim, assignments []*assignment, skip []netip.Addr) ([]netip.Addr, error) {
	if err := c.checkNetwork(assignments[0].request); err != nil {
		return nil, err
	}
	left := slices.DeleteFunc(c.addresses(), func(addr netip.Addr) bool { return slices.Contains(skip, addr) })
	listed := make([]netip.Addr, len(assignments))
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
		case !listed[i].IsValid() && len(left) > 0 && !c.follows(s.request):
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
