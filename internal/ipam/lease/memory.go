// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v1alpha1"
)

// Memory is a Store without a cluster, so it has no pods or nodes. It can be saved and loaded as JSON.
type Memory struct {
	mu    sync.Mutex
	state memoryState
}

type memoryState struct {
	Revision uint64            `json:"revision"`
	Leases   map[string]*Lease `json:"leases"`
	Claims   map[string]Claim  `json:"claims,omitempty"` // by namespace/name
}

// NewMemory returns an empty Store.
func NewMemory() *Memory {
	return &Memory{state: memoryState{Leases: map[string]*Lease{}, Claims: map[string]Claim{}}}
}

// MarshalJSON saves the store.
func (m *Memory) MarshalJSON() ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return json.Marshal(m.state)
}

// UnmarshalJSON replaces the store's contents.
func (m *Memory) UnmarshalJSON(data []byte) error {
	state := memoryState{Claims: map[string]Claim{}}
	if err := json.Unmarshal(data, &state); err != nil {
		return err
	}
	if state.Leases == nil || state.Claims == nil {
		return fmt.Errorf("leases and claims must be objects")
	}
	for name, l := range state.Leases {
		if l == nil || l.Name != name {
			return fmt.Errorf("leases[%.64q] is not a lease with that name", name)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = state
	return nil
}

// stamp gives an object the next resource version, and a UID if it is new.
func (m *Memory) stamp(meta *metav1.ObjectMeta, created bool) {
	m.state.Revision++
	meta.ResourceVersion = strconv.FormatUint(m.state.Revision, 10)
	if created {
		meta.UID, meta.CreationTimestamp = types.UID(meta.ResourceVersion), metav1.Now()
	}
}

func (m *Memory) put(l *Lease, created bool) *Lease {
	l = l.DeepCopy()
	m.stamp(&l.ObjectMeta, created)
	m.state.Leases[l.Name] = l
	return l.DeepCopy()
}

func (m *Memory) checkVersion(l *Lease) error {
	switch stored := m.state.Leases[l.Name]; {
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
	if m.state.Leases[l.Name] != nil {
		return nil, ErrExists
	}
	return m.put(l, true), nil
}

// Get implements Store.
func (m *Memory) Get(_ context.Context, name string) (*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.state.Leases[name]; l != nil {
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
	delete(m.state.Leases, l.Name)
	return nil
}

// List implements Store. The result is sorted by name.
func (m *Memory) List(_ context.Context, node string) ([]*Lease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var leases []*Lease
	label := NodeLabel(node)
	for _, l := range m.state.Leases {
		if _, ok := l.Labels[label]; ok || node == "" {
			leases = append(leases, l.DeepCopy())
		}
	}
	slices.SortFunc(leases, func(a, b *Lease) int { return strings.Compare(a.Name, b.Name) })
	return leases, nil
}

// Block implements Store.
func (m *Memory) Block(_ context.Context, space string, addr netip.Addr) ([]netip.Addr, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var addrs []netip.Addr
	block := blockName(space, addr)
	for name, l := range m.state.Leases {
		if l.Labels[v1alpha1.BlockLabel] == block {
			addrs = append(addrs, addressOf(name))
		}
	}
	return addrs, nil
}

// Pod implements Cluster.
func (*Memory) Pod(context.Context, string, string) (Pod, error) { return Pod{}, ErrMissing }

// Node implements Cluster.
func (*Memory) Node(context.Context, string) (Node, error) { return Node{}, ErrMissing }

// Claim implements Cluster.
func (m *Memory) Claim(_ context.Context, namespace, name string) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c, ok := m.state.Claims[namespace+"/"+name]; ok {
		c.Status.IPs = slices.Clone(c.Status.IPs)
		return c, nil
	}
	return Claim{}, ErrMissing
}

// CreateClaim implements Store.
func (m *Memory) CreateClaim(_ context.Context, c Claim) (Claim, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := c.reference().String()
	if _, ok := m.state.Claims[key]; ok {
		return Claim{}, ErrExists
	}
	c.Status = ClaimStatus{}
	m.stamp(&c.ObjectMeta, true)
	m.state.Claims[key] = c
	return c, nil
}

// UpdateClaim implements Store.
func (m *Memory) UpdateClaim(_ context.Context, c Claim) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := c.reference().String()
	stored, ok := m.state.Claims[key]
	switch {
	case !ok:
		return ErrMissing
	case stored.UID != c.UID || stored.ResourceVersion != c.ResourceVersion:
		return ErrConflict
	}
	stored.Status.IPs = slices.Clone(c.Status.IPs)
	m.stamp(&stored.ObjectMeta, false)
	m.state.Claims[key] = stored
	return nil
}
