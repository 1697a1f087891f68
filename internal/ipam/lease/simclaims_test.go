// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"maps"
	"slices"
)

// claimMemory is a Memory with IPAMClaims, for one goroutine.
type claimMemory struct {
	*Memory

	claims map[string]Claim // by namespace/name
}

func newClaimMemory() *claimMemory { return &claimMemory{NewMemory(), map[string]Claim{}} }

func (m *claimMemory) Claim(_ context.Context, namespace, name string) (Claim, error) {
	if c, ok := m.claims[namespace+"/"+name]; ok {
		c.Status.IPs = slices.Clone(c.Status.IPs)
		return c, nil
	}
	return Claim{}, ErrMissing
}

func (m *claimMemory) Claims(_ context.Context, workload Reference) ([]Claim, error) {
	return slices.DeleteFunc(m.allClaims(), func(c Claim) bool { return c.Namespace != workload.Namespace || !c.namedAfter(workload.Name) }), nil
}

func (m *claimMemory) allClaims() (claims []Claim) {
	for _, key := range slices.Sorted(maps.Keys(m.claims)) {
		c := m.claims[key]
		c.Status.IPs = slices.Clone(c.Status.IPs)
		claims = append(claims, c)
	}
	return claims
}

func (m *claimMemory) CreateClaim(_ context.Context, c Claim) (Claim, error) {
	key := c.reference().String()
	if _, ok := m.claims[key]; ok {
		return Claim{}, ErrExists
	}
	c.Status = ClaimStatus{}
	m.stamp(&c.ObjectMeta, true)
	m.claims[key] = c
	return c, nil
}

func (m *claimMemory) UpdateClaim(_ context.Context, c Claim) error {
	_, err := m.changeClaim(c, func(stored *Claim) { stored.Status.IPs = slices.Clone(c.Status.IPs) })
	return err
}

func (m *claimMemory) SetClaimOwner(_ context.Context, c Claim) (Claim, error) {
	return m.changeClaim(c, func(stored *Claim) { stored.OwnerReferences = c.OwnerReferences })
}

func (m *claimMemory) changeClaim(c Claim, change func(stored *Claim)) (Claim, error) {
	key := c.reference().String()
	stored, ok := m.claims[key]
	switch {
	case !ok:
		return Claim{}, ErrMissing
	case stored.UID != c.UID || stored.ResourceVersion != c.ResourceVersion:
		return Claim{}, ErrConflict
	}
	change(&stored)
	m.stamp(&stored.ObjectMeta, false)
	m.claims[key] = stored
	stored.Status.IPs = slices.Clone(stored.Status.IPs)
	return stored, nil
}
