// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam"
)

// follows reports whether the claim follows its interface to another network or subnet. A VM's claim does,
// because ipam-extensions neither updates it nor lets it be deleted.
func (c Claim) follows(r *ipam.Request) bool { return r.VM && c.ofVM() }

// ofVM reports whether a VM or a VMI owns the claim.
func (c Claim) ofVM() bool {
	return slices.ContainsFunc(c.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == vmKind || o.Kind == vmiKind })
}

// fromExtensions reports whether ipam-extensions created the claim for a pod's interface. The claim has
// the name of the VM's interface, and the pod's interface a hash of it.
func (c Claim) fromExtensions(vm, ifName string) bool {
	name, ok := strings.CutPrefix(c.Name, vm+".")
	sum := sha256.Sum256([]byte(name))
	return ok && c.ofVM() && ifName == "pod"+hex.EncodeToString(sum[:])[:11]
}

// vmClaims is stickyClaims for a launcher pod. The claims are named after its VirtualMachine and belong to it.
func (a *Allocator) vmClaims(ctx context.Context, pod Reference, requests []ipam.Request) ([]*Claim, error) {
	m := &claimMatcher{requests: slices.Clone(requests), claims: make([]*Claim, len(requests)), busy: a.claimsInUse(pod)}
	for i, r := range requests {
		m.requests[i].Sticky = r.Sticky && r.VM
	}
	p, err := findPod(ctx, a.cfg.Store, pod)
	if err != nil || p.Controller.Kind != vmiKind {
		return m.claims, err
	}
	m.pod = Reference{Namespace: pod.Namespace, Name: p.Controller.Name}
	if m.found, err = a.namedClaims(ctx, m.pod, m.requests); err != nil {
		return nil, err
	}
	if m.assign(true, fitsRange); !m.complete() {
		if m.found, err = a.cfg.Store.Claims(ctx, pod.Namespace); err != nil {
			return nil, err
		}
		m.assign(true, fitsRange)
	}
	m.assignRest()
	vm, err := a.cfg.Store.VM(ctx, pod.Namespace, p.Controller)
	if errors.Is(err, ErrMissing) {
		return m.claims, nil // nothing outlives this VMI
	}
	for i := 0; i < len(requests) && err == nil; i++ {
		if err = a.ensureClaim(ctx, m, i, vm); err == nil && m.claims[i] != nil {
			err = m.claims[i].checkOwner(vm, p.Controller)
		}
	}
	return m.claims, err
}

// checkOwner refuses the claim of an earlier VM with the same name, which is about to be deleted.
func (c Claim) checkOwner(vm, vmi metav1.OwnerReference) error {
	if len(c.OwnerReferences) == 0 || slices.ContainsFunc(c.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == vm.UID || o.UID == vmi.UID }) {
		return nil
	}
	owner := c.OwnerReferences[0]
	return fmt.Errorf("%w %s: it belongs to another %s named %s; wait until Kubernetes deletes the claim with its owner, or delete it",
		ErrClaim, c.reference(), owner.Kind, owner.Name)
}

// claimRunning writes the addresses of a running VM's sticky interface to its claim, and returns that
// claim or the zero Claim. The leases are updated afterwards, so that a crash makes it run again.
func (a *Allocator) claimRunning(ctx context.Context, u Use, holds []*hold) (Claim, error) {
	// An old record does not say whether eth0 is on the cluster's own network. Only a sole holder may set a claim.
	if !wantsSticky(u.Pod, &u.Request) || u.Request.Interface == "eth0" || slices.ContainsFunc(holds, func(h *hold) bool { return len(h.lease.Spec.Holders) > 1 }) {
		return Claim{}, nil
	}
	claims, err := a.vmClaims(ctx, u.Pod, []ipam.Request{u.Request})
	if err != nil || claims[0] == nil {
		return Claim{}, err
	}
	c := *claims[0]
	before := c.addresses()
	for i, got := range u.Result.Addresses {
		if from := u.Request.Ranges[i]; !from.Outside && !slices.ContainsFunc(before, from.InSubnet) {
			c.Status.IPs = append(c.Status.IPs, got.Address.String())
		}
	}
	if len(c.Status.IPs) > len(before) {
		if err := a.cfg.Store.UpdateClaim(ctx, c); err != nil {
			return Claim{}, err
		}
	}
	return c, nil
}

// leasedToOthers returns the addresses of a VM's claim that something else has on the network that the
// VM has moved to.
func (a *Allocator) leasedToOthers(ctx context.Context, c Claim, r *ipam.Request) (taken []netip.Addr, _ error) {
	if c.Spec.Network == r.CNIName || !c.follows(r) {
		return nil, nil
	}
	for _, addr := range c.addresses() {
		switch l, err := a.cfg.Store.Get(ctx, Name(r.Space, addr)); {
		case errors.Is(err, ErrMissing):
		case err != nil:
			return nil, err
		case !sameClaim(l.Spec.Claim, c.reference()):
			taken = append(taken, addr)
		}
	}
	return taken, nil
}

// Prune removes from VMs' claims the addresses that they have left behind on another network or in another
// subnet. Sweep then deletes their leases. Its arguments may be stale. It returns the first error.
func (c *Collector) Prune(ctx context.Context, leases []*Lease, claims []Claim, networks []Network) (first error) {
	byClaim, byName := map[string][]*Lease{}, map[string]Network{}
	for _, l := range leases {
		if l.Spec.Claim != nil {
			byClaim[l.Spec.Claim.String()] = append(byClaim[l.Spec.Claim.String()], l)
		}
	}
	for _, n := range networks {
		byName[n.Name] = n
	}
	for _, claim := range claims {
		own := byClaim[claim.reference().String()]
		i := slices.IndexFunc(own, func(l *Lease) bool {
			return slices.Contains(claim.addresses(), addressOf(l.Name)) && leftBehind(l, own, byName)
		})
		if i < 0 || !claim.ofVM() {
			continue
		}
		l, err := c.store.Get(ctx, own[i].Name)
		if err == nil && len(l.Spec.Holders) == 0 { // the next call takes the next address
			j := slices.Index(claim.addresses(), addressOf(l.Name))
			claim.Status.IPs = slices.Delete(slices.Clone(claim.Status.IPs), j, j+1)
			err = c.store.UpdateClaim(ctx, claim)
		}
		if err != nil && !outdated(err) && first == nil {
			first = fmt.Errorf("remove address %s from IPAMClaim %s: %w", own[i].Spec.Address, claim.reference(), err)
		}
	}
	return first
}

// leftBehind reports whether no pod has the address of l, and the VM runs on a network that cannot have
// it. own are the leases of the VM's claim.
func leftBehind(l *Lease, own []*Lease, networks map[string]Network) (moved bool) {
	addr := addressOf(l.Name)
	for _, held := range own {
		n := networks[held.Spec.Network]
		switch {
		case len(held.Spec.Holders) == 0:
		case addressOf(held.Name) == addr, n.Type == "":
			return false
		case n.Space != l.Spec.Space && n.Name != l.Spec.Network, !slices.ContainsFunc(n.Ranges, func(r ipam.Range) bool { return r.InSubnet(addr) }):
			moved = true
		}
	}
	return moved
}
