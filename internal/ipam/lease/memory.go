// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam"
)

// Memory is a Store without a cluster, so it has no pods or nodes.
type Memory struct {
	mu       sync.Mutex
	revision uint64
	leases   map[string]*Lease
	claims   map[string]Claim // by namespace/name
}

// NewMemory returns an empty Store.
func NewMemory() *Memory {
	return &Memory{leases: map[string]*Lease{}, claims: map[string]Claim{}}
}

// stamp gives an object the next resource version, and a UID if it is new.
func (m *Memory) stamp(meta *metav1.ObjectMeta, created bool) {
	m.revision++
	meta.ResourceVersion = strconv.FormatUint(m.revision, 10)
	if created {
		meta.UID, meta.CreationTimestamp = types.UID(meta.ResourceVersion), metav1.Now()
	}
}

func (m *Memory) put(l *Lease, created bool) *Lease {
	l = l.DeepCopy()
	m.stamp(&l.ObjectMeta, created)
	m.leases[l.Name] = l
	return l.DeepCopy()
}

func (m *Memory) checkVersion(l *Lease) error {
	switch stored := m.leases[l.Name]; {
	case stored == nil:
		return ErrMissing
	case stored.UID != l.UID || stored.ResourceVersion != l.ResourceVersion:
		return ErrConflict
	}
	return nil
}

// Create implements Store.
func (m *Memory) Create(_ context.Context, l *Lease) (*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leases[l.Name] != nil {
		return nil, ErrExists
	}
	return m.put(l, true), nil
}

// Get implements Store.
func (m *Memory) Get(_ context.Context, name string) (*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.leases[name]; l != nil {
		return l.DeepCopy(), nil
	}
	return nil, ErrMissing
}

// Update implements Store.
func (m *Memory) Update(_ context.Context, l *Lease) (*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkVersion(l); err != nil {
		return nil, err
	}
	return m.put(l, false), nil
}

// Delete implements Store.
func (m *Memory) Delete(_ context.Context, l *Lease) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkVersion(l); err != nil {
		return err
	}
	delete(m.leases, l.Name)
	return nil
}

// List implements Store. The result is sorted by name.
func (m *Memory) List(_ context.Context, node string) ([]*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var leases []*Lease
	label := NodeLabel(node)
	for _, l := range m.leases {
		if _, ok := l.Labels[label]; ok || node == "" {
			leases = append(leases, l.DeepCopy())
		}
	}
	slices.SortFunc(leases, func(a, b *Lease) int { return strings.Compare(a.Name, b.Name) })
	return leases, nil
}

// Block implements Store.
func (m *Memory) Block(_ context.Context, space string, addr netip.Addr) ([]netip.Addr, string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var addrs []netip.Addr
	block := blockName(space, addr)
	for name, l := range m.leases {
		if l.Labels[v1alpha1.BlockLabel] == block {
			addrs = append(addrs, addressOf(name))
		}
	}
	return addrs, strconv.FormatUint(m.revision, 10), nil
}

// Freed implements Store.
func (m *Memory) Freed(_ context.Context, space string, addrs ipam.Set, _ string) ([]netip.Addr, string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var freed []netip.Addr
	for i := range addrs.Size() {
		if addr := addrs.At(i); m.leases[Name(space, addr)] == nil {
			freed = append(freed, addr)
		}
	}
	return freed, strconv.FormatUint(m.revision, 10), nil
}

// Spaces implements Store.
func (m *Memory) Spaces(ctx context.Context, network, current string) ([]string, error) {
	leases, err := m.List(ctx, "")
	return appendSpaces([]string{current}, leases, network)[1:], err
}

// Pod implements Cluster.
func (*Memory) Pod(context.Context, string, string) (Pod, error) { return Pod{}, ErrMissing }

// Launchers implements Store.
func (*Memory) Launchers(context.Context, string, types.UID) ([]Pod, error) { return nil, nil }

// VM implements Store.
func (*Memory) VM(context.Context, string, metav1.OwnerReference) (metav1.OwnerReference, error) {
	return metav1.OwnerReference{}, ErrMissing
}

// Node implements Cluster.
func (*Memory) Node(context.Context, string) (Node, error) { return Node{}, ErrMissing }

// Claim implements Cluster.
func (m *Memory) Claim(_ context.Context, namespace, name string) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c, ok := m.claims[namespace+"/"+name]; ok {
		c.Status.IPs = slices.Clone(c.Status.IPs)
		return c, nil
	}
	return Claim{}, ErrMissing
}

// Claims implements Store. The result is sorted by namespace and name.
func (m *Memory) Claims(_ context.Context, namespace string) ([]Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var claims []Claim
	for _, key := range slices.Sorted(maps.Keys(m.claims)) {
		if c := m.claims[key]; namespace == "" || c.Namespace == namespace {
			c.Status.IPs = slices.Clone(c.Status.IPs)
			claims = append(claims, c)
		}
	}
	return claims, nil
}

// CreateClaim implements Store.
func (m *Memory) CreateClaim(_ context.Context, c Claim) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := c.reference().String()
	if _, ok := m.claims[key]; ok {
		return Claim{}, ErrExists
	}
	c.Status = ClaimStatus{}
	m.stamp(&c.ObjectMeta, true)
	m.claims[key] = c
	return c, nil
}

// UpdateClaim implements Store.
func (m *Memory) UpdateClaim(_ context.Context, c Claim) error {
	_, err := m.changeClaim(c, func(stored *Claim) { stored.Status.IPs = slices.Clone(c.Status.IPs) })
	return err
}

// SetClaimOwner implements Store.
func (m *Memory) SetClaimOwner(_ context.Context, c Claim) (Claim, error) {
	return m.changeClaim(c, func(stored *Claim) { stored.OwnerReferences = c.OwnerReferences })
}

func (m *Memory) changeClaim(c Claim, change func(stored *Claim)) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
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
