// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plannertest

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// EnableIPAM serves weft-ipam with the real allocator and leases in memory. It returns a directory in
// which the binary weftCNI has that name.
func (a *Agent) EnableIPAM(t testing.TB, stateDir, weftCNI string) (binDir string) {
	t.Helper()
	binDir = t.TempDir()
	if err := os.Symlink(weftCNI, filepath.Join(binDir, ipam.Type)); err != nil {
		t.Fatal(err)
	}
	records, err := record.Open(stateDir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = records.Close() })
	id, err := journal.ID(stateDir)
	if err != nil {
		t.Fatal(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leases = lease.NewMemory()
	a.allocator = lease.New(lease.Config{
		Store:   a.leases,
		Node:    "node-a",
		Journal: func() (string, error) { return id, nil },
		Check: func(h lease.Holder, addr netip.Addr) (ipam.TokenState, error) {
			return record.ReadToken(records, journal.Key(h.Record), journal.BootID(), h.Token, addr)
		},
	})
	return binDir
}

// IPAM implements planner.IPAMSource.
func (a *Agent) IPAM() plan.IPAMMode {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.allocator == nil {
		return plan.IPAMDisabled
	}
	return plan.IPAMEnabled
}

// NodeLabels implements planner.Allocator. The node has none.
func (*Agent) NodeLabels(context.Context) (map[string]string, error) { return map[string]string{}, nil }

// Allocate implements planner.Allocator.
func (a *Agent) Allocate(ctx context.Context, req protocol.AllocateRequest) ([]ipam.Result, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	owner := lease.Owner{Record: req.Record, Container: req.Sandbox.ContainerID, Pod: lease.Reference{Namespace: req.PodNamespace, Name: req.PodName}}
	a.allocator.ReleaseUnusedOf(ctx, req.Evicted)
	if a.releasesEarly {
		_ = a.allocator.Resync(ctx) // a store in memory does not fail
	}
	results, err := a.allocator.Allocate(ctx, owner, req.Requests)
	if err != nil {
		return nil, cnierr.New(cnierr.TryLater, "", "", "%w", err)
	}
	if a.contested && req.Starting {
		for i, r := range results {
			results[i].Contested = []netip.Addr{r.Addresses[0].Address.Addr()}
		}
	}
	return results, nil
}

// Decline implements planner.Allocator.
func (a *Agent) Decline(ctx context.Context, req protocol.DeclineRequest) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.allocator.Decline(ctx, &req.Request, req.Conflicts)
}

// Allocated returns the number of addresses handed out so far.
func (a *Agent) Allocated() uint64 { return a.allocator.Stats().Allocated }

// Leased releases every lease that the records allow, and returns the sorted interface names of the others.
func (a *Agent) Leased(t testing.TB) (ifNames []string) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.allocator.Resync(t.Context()); err != nil {
		t.Fatal(err)
	}
	all, err := a.leases.List(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range all {
		for _, h := range l.Spec.Holders {
			ifNames = append(ifNames, h.Interface)
		}
	}
	slices.Sort(ifNames)
	return ifNames
}

// ReleaseEarly says whether the agent releases all unused leases before each allocation. A real one does that in the
// background, so a caller must work in both cases.
func (a *Agent) ReleaseEarly(early bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.releasesEarly = early
}

// Contest makes the agent answer as if a pod on a failed node held every address.
func (a *Agent) Contest() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.contested = true
}
