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

	"github.com/weftnet/weft/api/v1alpha1"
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

// findGuestAddresses gives each assignment the lease that it must join, if any. A guest keeps its addresses
// when it migrates, whatever a claim says.
func (a *Allocator) findGuestAddresses(ctx context.Context, pod Reference, assignments []*assignment) error {
	if !slices.ContainsFunc(assignments, func(s *assignment) bool { return s.request.VM }) {
		return nil
	}
	left, err := a.heldByVMI(ctx, pod)
	if err != nil {
		return fmt.Errorf("find the addresses of the VM's other pods: %w", err)
	}
	for _, renamed := range []bool{false, true} {
		for _, s := range assignments {
			i := slices.IndexFunc(left, func(g guestAddress) bool { return g.suits(s.request, s.from, renamed) })
			if i >= 0 && s.guest == nil {
				s.guest = left[i].lease
				left = slices.DeleteFunc(left, func(g guestAddress) bool { return g.lease.Spec.Address == s.guest.Spec.Address })
			}
		}
	}
	return nil
}

// suits reports whether the address is the one for a range of r. renamed allows for the migration in
// which KubeVirt replaces the interface names netN with hashes.
func (g guestAddress) suits(r *ipam.Request, from ipam.Range, renamed bool) bool {
	addr, sameNetwork := addressOf(g.lease.Name), g.lease.Spec.Network == r.Network
	if !r.VM || from.Outside || !from.InSubnet(addr) || from.Requested.IsValid() && from.Requested != addr {
		return false
	}
	if renamed {
		return sameNetwork && strings.HasPrefix(g.holder.Interface, "net") && strings.HasPrefix(r.Interface, "pod")
	}
	return g.holder.Interface == r.Interface && (sameNetwork || g.lease.Spec.Space == r.Space)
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
			if i := slices.IndexFunc(l.Spec.Holders, func(h Holder) bool { return h.Pod.UID == p.UID }); i >= 0 {
				held = append(held, guestAddress{l, l.Spec.Holders[i]})
			}
		}
	}
	slices.SortStableFunc(held, func(x, y guestAddress) int {
		return cmp.Or(len(x.holder.Interface)-len(y.holder.Interface), strings.Compare(x.holder.Interface, y.holder.Interface))
	})
	return held, nil
}

// joinGuest makes the assignments holders of the guest's addresses, and returns those.
func (a *Allocator) joinGuest(ctx context.Context, assignments []*assignment) (joined []netip.Addr, _ error) {
	for _, s := range assignments {
		l := s.guest
		if l == nil {
			continue
		}
		if l.Spec.Claim == nil && !shared(l) {
			return nil, fmt.Errorf("%w: the VM has %s on node %s, whose weft-agent has not shared it yet; check that it is upgraded and running",
				ErrInUse, l.Spec.Address, l.Spec.Holders[0].Node)
		}
		s.claim, s.from.Requested = l.Spec.Claim, addressOf(l.Name)
		if err := a.join(ctx, s, s.from.Requested); err != nil {
			return nil, err
		}
		joined = append(joined, s.from.Requested)
	}
	return joined, nil
}

// upgradeVMs updates the leases of VMs that started under Weft 0.2.0 or older, or before their network
// was sticky. It labels them as shared, and gives the sticky ones to a claim.
func (a *Allocator) upgradeVMs(ctx context.Context, uses []Use) (first error) {
	for _, u := range uses {
		if !u.Request.VM || u.Unleased {
			continue
		}
		holds := a.holds(func(h *hold) bool {
			return h.lease.Spec.Claim == nil && slices.Contains(u.Request.Tokens, h.holder.Token)
		})
		if len(holds) > 0 && a.live(u) {
			first = cmp.Or(first, a.upgradeVM(ctx, u, holds))
		}
	}
	return first
}

func (a *Allocator) upgradeVM(ctx context.Context, u Use, holds []*hold) error {
	claim, first := a.claimRunning(ctx, u, holds) // migration must work even if this fails
	for _, h := range holds {
		l := withHolders(h.lease, h.lease.Spec.Holders)
		l.Labels[v1alpha1.SharedLabel] = ""
		if slices.Contains(claim.addresses(), h.addr) {
			l.Spec.Claim = claim.reference()
		} else if shared(h.lease) {
			continue
		}
		stored, err := a.cfg.Store.Update(ctx, l)
		if first = cmp.Or(first, err); err == nil {
			a.remember(stored, h.holder)
		}
	}
	if first != nil {
		return fmt.Errorf("keep the addresses of the VM in pod %s: %w", u.Pod, first)
	}
	return nil
}
