// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"context"
	"errors"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/operator/cache"
)

// maintainClaims repairs what a restore from backup or an orphaning delete takes from IPAMClaims: the
// leases of their addresses, and their owners. It also prunes them, in the API server and in claims.
func (c *Controller) maintainClaims(ctx context.Context, collector *lease.Collector, leases []*lease.Lease, claims []lease.Claim, nads []*cache.NAD) error {
	if len(claims) == 0 {
		return nil
	}
	networks := make([]lease.Network, len(nads))
	for i, nad := range nads {
		networks[i] = lease.ParseNetwork(nad.Namespace+"/"+nad.Name, nad.Config)
	}
	created, err := collector.Reserve(ctx, leases, claims, networks)
	for _, l := range created {
		c.cfg.Log.InfoContext(ctx, "created the missing lease of an IPAMClaim's address", "address", l.Spec.Address, "network", l.Spec.Network, "claim", l.Spec.Claim.String())
	}
	err = cmp.Or(err, c.pruner.prune(ctx, leases, claims, networks))
	pods := map[string]lease.Reference{} // by claim
	for _, l := range leases {
		if l.Spec.Claim != nil && len(l.Spec.Holders) > 0 {
			pods[l.Spec.Claim.String()] = l.Spec.Holders[0].Pod
		}
	}
	for _, claim := range claims {
		if pod, ok := pods[claim.Namespace+"/"+claim.Name]; ok && len(claim.OwnerReferences) == 0 && claim.Sticky(pod.Name) {
			if failed := c.adopt(ctx, claim, pod); !errors.Is(failed, lease.ErrMissing) && !errors.Is(failed, lease.ErrConflict) {
				err = cmp.Or(err, failed)
			}
		}
	}
	return err
}

// adopt makes the StatefulSet of a running pod the owner of its claim. A new StatefulSet takes over
// orphaned pods without restarting them, so no agent does this.
func (c *Controller) adopt(ctx context.Context, claim lease.Claim, pod lease.Reference) error {
	p, err := c.store.Pod(ctx, pod.Namespace, pod.Name)
	owner := p.Controller
	if err != nil || owner.APIVersion != "apps/v1" || owner.Kind != "StatefulSet" {
		return err
	}
	// An orphaning delete may have reached the claim and not yet the pod. The claim would then be
	// deleted with its owner.
	set, err := c.store.Client().Get(ctx, rest.NewResource(owner.Kind, owner.APIVersion, "statefulsets"), pod.Namespace, owner.Name)
	if err != nil && !rest.NotFound(err) {
		return err
	}
	if set == nil || set.Meta.UID != string(owner.UID) || set.Meta.DeletionTimestamp != "" {
		return nil
	}
	_, err = c.store.SetClaimOwner(ctx, claim.OwnedBy(owner))
	return err
}
