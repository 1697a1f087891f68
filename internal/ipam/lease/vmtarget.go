// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/ipam"
)

// ErrNotKept means that a migration's target does not get the address that the guest uses.
var ErrNotKept = errors.New("the migrating VM does not keep its address")

// checkZone refuses a migration's target on a node whose ranges lack the subnet of one of the guest's addresses.
// The migration then fails, and the VM stays reachable on its source. left are the addresses that no assignment gets.
func (a *Allocator) checkZone(assignments []*assignment, left []guestAddress) error {
	for _, asg := range assignments {
		r := asg.request
		if !r.VM || !r.ByNode || asg.guest != nil || asg.from.Outside {
			continue
		}
		if i := slices.IndexFunc(left, asg.strands); i >= 0 {
			return fmt.Errorf("network %s, interface %s: %w: the guest uses %s, and node %s has no range in that subnet, so the VM stays on node %s; "+
				"cancel the migration and choose a node of its zone, or restart the VM",
				r.Network, r.Interface, ErrNotKept, left[i].lease.Spec.Address, a.cfg.Node, left[i].holder.Node)
		}
	}
	return nil
}

// strands reports whether the assignment would replace the guest's address with one of another subnet.
func (asg *assignment) strands(g guestAddress) bool {
	r := asg.request
	addr := addressOf(g.lease.Name)
	sameNetwork := g.lease.NetworkOf(g.holder) == r.Network
	sameInterface := g.holder.Interface == r.Interface || g.renamedTo(r)
	sameFamily := addr.Is4() == asg.from.Subnet.Addr().Is4()
	return sameNetwork && sameInterface && sameFamily && !inSubnets(r.Ranges, addr)
}

// CheckTarget compares the results of a migration's target pod with the addresses of the VM's other
// pods. A new interface or range is no fault, because the guest had no address there.
func (a *Allocator) CheckTarget(ctx context.Context, pod Reference, requests []ipam.Request, results []ipam.Result) error {
	sources, err := a.otherLaunchers(ctx, pod)
	if err != nil {
		return err
	}
	held, err := a.heldBy(ctx, sources)
	if err != nil {
		return err
	}
	lost := slices.DeleteFunc(held, func(g guestAddress) bool {
		return slices.ContainsFunc(results, func(result ipam.Result) bool {
			return slices.ContainsFunc(result.Addresses, func(got ipam.Address) bool { return got.Address.Addr() == addressOf(g.lease.Name) })
		})
	})

	var errs []error
	for i, r := range requests {
		if !r.VM {
			continue
		}
		for j, got := range results[i].Addresses {
			addr := got.Address.Addr()
			why := ""
			old := slices.IndexFunc(lost, func(g guestAddress) bool {
				return g.holder.Interface == r.Interface && addressOf(g.lease.Name).Is4() == addr.Is4()
			})
			switch {
			case old >= 0:
				why = "the guest uses " + lost[old].lease.Spec.Address
			case len(sources) == 0 && !r.Ranges[j].Requested.IsValid():
				why = "no other pod of its VMI runs in this namespace, as in a decentralized migration"
			}
			if why != "" {
				errs = append(errs, fmt.Errorf("network %s, interface %s: %w: this pod got %s, and %s; the old address is released with the source pod, "+
					"so renew the guest's DHCP lease or restart the VM after the migration", r.Network, r.Interface, ErrNotKept, addr, why))
			}
		}
	}
	return errors.Join(errs...)
}
