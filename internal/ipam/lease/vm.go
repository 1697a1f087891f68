// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/ipam"
)

const (
	vmKind  = "VirtualMachine"
	vmiKind = "VirtualMachineInstance"
)

// guestAddress is an address that another pod of the same VMI holds.
type guestAddress struct {
	lease  *Lease
	holder Holder
}

// findGuestAddresses gives each assignment of a migration's target the lease of the guest's address, if any.
// A running guest cannot change its address, so that lease overrides the claim and the range's limits.
func (a *Allocator) findGuestAddresses(ctx context.Context, pod Reference, assignments []*assignment) error {
	if !slices.ContainsFunc(assignments, func(asg *assignment) bool { return asg.request.VM }) {
		return nil
	}
	left, err := a.heldByVMI(ctx, pod)
	if err != nil {
		return fmt.Errorf("find the addresses of the VM's other pods: %w", err)
	}
	// Equal names are matched first, so that a renamed interface cannot take another interface's address.
	for _, renamed := range []bool{false, true} {
		for _, asg := range assignments {
			i := slices.IndexFunc(left, func(g guestAddress) bool { return g.suits(asg.request, asg.from, renamed) })
			if i >= 0 && asg.guest == nil {
				asg.guest = left[i].lease
				left = slices.DeleteFunc(left, func(g guestAddress) bool { return g.lease.Spec.Address == asg.guest.Spec.Address })
			}
		}
	}
	return a.checkZone(assignments, left)
}

// suits reports whether the guest's address is the one that request r must get from the range from. With
// renamed, it matches the interface netN of an old launcher to the hashed name that KubeVirt gives it in
// the migration's target.
func (g guestAddress) suits(r *ipam.Request, from ipam.Range, renamed bool) bool {
	addr := addressOf(g.lease.Name)
	sameNetwork := g.lease.Spec.Network == r.Network
	requestsAnother := from.Requested.IsValid() && from.Requested != addr
	forAnotherRange := !from.Requested.IsValid() && slices.ContainsFunc(r.Ranges, func(other ipam.Range) bool { return other.Requested == addr })
	if !r.VM || !from.InSubnet(addr) || requestsAnother || forAnotherRange {
		return false
	}
	if renamed {
		return sameNetwork && g.renamedTo(r)
	}
	return g.holder.Interface == r.Interface && (sameNetwork || g.lease.Spec.Space == r.Space)
}

func (g guestAddress) renamedTo(r *ipam.Request) bool {
	return strings.HasPrefix(g.holder.Interface, "net") && strings.HasPrefix(r.Interface, "pod")
}

// heldByVMI returns the addresses of the other unfinished pods of a pod's VMI, by interface.
func (a *Allocator) heldByVMI(ctx context.Context, pod Reference) ([]guestAddress, error) {
	launchers, err := a.otherLaunchers(ctx, pod)
	if err != nil {
		return nil, err
	}
	return a.heldBy(ctx, launchers)
}

func (a *Allocator) otherLaunchers(ctx context.Context, pod Reference) ([]Pod, error) {
	own, err := findPod(ctx, a.cfg.Store, pod)
	if err != nil || own.Controller.Kind != vmiKind {
		return nil, err
	}
	launchers, err := a.cfg.Store.Launchers(ctx, pod.Namespace, own.Controller.UID)
	return slices.DeleteFunc(launchers, func(p Pod) bool { return p.UID == own.UID || p.Finished || p.Node == "" }), err
}

func (a *Allocator) heldBy(ctx context.Context, launchers []Pod) (held []guestAddress, _ error) {
	for _, p := range launchers {
		leases, err := a.cfg.Store.List(ctx, p.Node)
		if err != nil {
			return nil, err
		}
		for _, l := range leases {
			if i := slices.IndexFunc(l.Spec.Holders, func(holder Holder) bool { return holder.Pod.UID == p.UID }); i >= 0 {
				held = append(held, guestAddress{l, l.Spec.Holders[i]})
			}
		}
	}
	// Renamed interfaces are matched by their order, so net2 must come before net10.
	slices.SortStableFunc(held, func(x, y guestAddress) int {
		return cmp.Or(len(x.holder.Interface)-len(y.holder.Interface), strings.Compare(x.holder.Interface, y.holder.Interface))
	})
	return held, nil
}

// joinGuest makes the assignments holders of the guest's addresses, and returns the addresses.
func (a *Allocator) joinGuest(ctx context.Context, assignments []*assignment) (joined []netip.Addr, _ error) {
	for _, asg := range assignments {
		l := asg.guest
		if l == nil {
			continue
		}
		if l.Spec.Claim == nil && !shared(l) {
			return nil, fmt.Errorf("%w: the VM has %s on node %s, whose weft-agent has not shared it yet; check that it is upgraded and running",
				ErrInUse, l.Spec.Address, l.Spec.Holders[0].Node)
		}
		asg.claim = l.Spec.Claim
		asg.from.Requested = addressOf(l.Name)
		if err := a.join(ctx, asg, asg.from.Requested); err != nil {
			return nil, err
		}
		joined = append(joined, asg.from.Requested)
	}
	return joined, nil
}
