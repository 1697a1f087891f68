// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
)

// Export stops Weft in whereabouts' ranges, rebuilds whereabouts' objects, and lets it allocate again.
func Export(ctx context.Context, api *rest.Client, o Options) error {
	return run(ctx, api, o, (*migration).runExport)
}

func (m *migration) runExport(ctx context.Context) error {
	for _, resource := range []rest.Resource{pools(), reservations()} {
		if err := m.require(ctx, resource, "install whereabouts first"); err != nil {
			return err
		}
	}
	if m.phase() == "" || m.phase() == takeover.Importing {
		fmt.Fprintln(m.Out, "No import has completed, so whereabouts' IPPools are still current and need no export.")
		if m.DryRun {
			return nil
		}
		return m.startWhereabouts(ctx)
	}

	var plan *exportPlan
	if err := m.check(ctx, func(s *snapshot) { plan = planExport(s, m.Options) }); err != nil {
		return err
	}
	if m.DryRun {
		fmt.Fprintf(m.Out, "Would export %s to namespace %s.\n", output.Count(len(plan.exported), "address"), plan.namespace)
		return nil
	}

	s, err := m.stopWeft(ctx, leaseGuard(plan.snapshot))
	if err != nil {
		return err
	}
	plan = planExport(s, m.Options)
	if s.err() != nil {
		return s.err()
	}

	fmt.Fprintf(m.Out, "Exporting %s to namespace %s.\n", output.Count(len(plan.exported), "address"), plan.namespace)
	if err := m.rebuild(ctx, plan); err != nil {
		return err
	}
	return m.startWhereabouts(ctx)
}

func (m *migration) stopWeft(ctx context.Context, g guard) (*snapshot, error) {
	if err := m.setPhase(ctx, takeover.Exporting); err != nil {
		return nil, err
	}
	if err := m.replace(ctx, policies(), g.policy()); err != nil {
		return nil, err
	}
	if err := m.replace(ctx, bindings(), g.binding()); err != nil {
		return nil, err
	}
	if err := m.await(ctx, g, true); err != nil {
		return nil, err
	}
	return m.settledSnapshot(ctx, "Weft")
}

// rebuild writes the pools first, because whereabouts' reconciler deletes the reservations of pods
// that are in no pool.
func (m *migration) rebuild(ctx context.Context, plan *exportPlan) error {
	query := url.Values{"fieldManager": {exportManager}}
	err := forEach(ctx, maps.Values(plan.wantPools), func(ctx context.Context, p *pool) error { return m.save(ctx, pools(), p, query) })
	if err != nil {
		return err
	}
	err = forEach(ctx, slices.Values(plan.reservations), func(ctx context.Context, r *reservation) error {
		if r.Namespace != plan.namespace {
			return nil
		}
		return m.remove(ctx, reservations(), r)
	})
	if err != nil {
		return err
	}
	return forEach(ctx, maps.Values(plan.wantReservations), func(ctx context.Context, r *reservation) error {
		return m.save(ctx, reservations(), r, query)
	})
}

// startWhereabouts also deletes the imported leases, which outlive their pods and would block the
// next import. The agents release the leases that they created.
func (m *migration) startWhereabouts(ctx context.Context) error {
	s, err := readSnapshot(ctx, m.api, m.FlatFile)
	if err != nil {
		return err
	}
	g := whereaboutsGuard()
	if err := m.lift(ctx, g, m.mark); err != nil {
		return err
	}
	m.mark = g.binding()
	fmt.Fprintln(m.Out, "whereabouts now serves its networks.")
	return forEach(ctx, slices.Values(s.leases), func(ctx context.Context, l *v1alpha1.AddressLease) error {
		if l.Spec.Claim != nil || len(l.Spec.Holders) != 1 || l.Spec.Holders[0].Token != "" || s.staysWithWeft(leased(l)) {
			return nil
		}
		return m.remove(ctx, lease.Resource(), l)
	})
}
