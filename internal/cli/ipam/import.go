// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Import stops whereabouts, creates a lease for each address in use, and lets the agents take over.
func Import(ctx context.Context, api *rest.Client, o Options) error {
	return run(ctx, api, o, (*migration).runImport)
}

func (m *migration) runImport(ctx context.Context) error {
	if m.phase() == takeover.Imported || m.phase() == takeover.Exporting {
		// whereabouts' objects are outdated, and must not be read again.
		fmt.Fprintln(m.Out, "The addresses are already imported.")
		if m.DryRun {
			return nil
		}
		return m.startWeft(ctx, nil)
	}
	var plan *importPlan
	if err := m.check(ctx, func(s *snapshot) { plan = planImport(s, m.pods, m.Options) }); err != nil {
		return err
	}
	if m.DryRun {
		return m.printImport(plan)
	}
	s, err := m.stopWhereabouts(ctx)
	if err != nil {
		return err
	}
	plan = planImport(s, m.pods, m.Options)
	if s.err() != nil {
		return s.err()
	}
	fmt.Fprintf(m.Out, "Importing %s, dropping %s.\n", output.Count(len(plan.create), "address"), output.Count(len(plan.orphans), "orphan"))
	return m.startWeft(ctx, plan.create)
}

func (m *migration) stopWhereabouts(ctx context.Context) (*snapshot, error) {
	g := whereaboutsGuard()
	if err := m.replace(ctx, policies(), g.policy()); err != nil {
		return nil, err
	}
	if err := m.setPhase(ctx, takeover.Importing); err != nil {
		return nil, err
	}
	if err := m.await(ctx, g, true); err != nil {
		return nil, err
	}
	pods, err := readPods(ctx, m.api)
	if err != nil {
		return nil, err
	}
	maps.Copy(m.pods, pods)
	return m.settledSnapshot(ctx, "whereabouts")
}

func (m *migration) startWeft(ctx context.Context, create []*v1alpha1.AddressLease) error {
	g := leaseGuard(&snapshot{})
	if err := m.lift(ctx, g, g.binding()); err != nil {
		return err
	}
	err := forEach(ctx, slices.Values(create), func(ctx context.Context, l *v1alpha1.AddressLease) error {
		return m.save(ctx, lease.Resource(), l, nil)
	})
	if err != nil {
		return err
	}
	if err := m.setPhase(ctx, takeover.Imported); err != nil {
		return err
	}
	fmt.Fprintln(m.Out, "Agents with ipam.takeOverWhereabouts now serve the whereabouts networks.")
	return nil
}

func (m *migration) printImport(plan *importPlan) error {
	fmt.Fprintf(m.Out, "Would import %s and drop %s.\n", output.Count(len(plan.create), "address"), output.Count(len(plan.orphans), "orphan"))
	if len(plan.create) == 0 {
		return nil
	}
	rows := [][]string{{"ADDRESS", "SPACE", "POD", "INTERFACE", "NODE"}}
	for _, l := range plan.create {
		h := l.Spec.Holders[0]
		rows = append(rows, []string{l.Spec.Address, output.Dash(l.Spec.Space), h.Pod.String(), output.Dash(h.Interface), h.Node})
	}
	return output.Table(m.Out, rows)
}
