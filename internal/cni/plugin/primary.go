// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/nftables"
)

// primaryGuard keeps a pod's primary network working across one change of its other networks. Its
// state is all in the pod's namespace, so there is nothing to record or undo. A nil guard does nothing.
type primaryGuard struct {
	log     *logger
	keep    *plan.KeepPrimary
	primary *kernel.Primary
}

// guardPrimary reads the primary network's routes from the kernel, because a plugin need not report
// them. Call it before the other networks change.
func (h *handler) guardPrimary(keep *plan.KeepPrimary) (*primaryGuard, error) {
	if keep == nil {
		return nil, nil
	}
	ns, err := h.podNetns()
	if err != nil {
		h.log.debug("keepPrimaryRoutes: " + err.Error())
		return nil, nil //nolint:nilerr // a plugin that needs the namespace reports it
	}
	primary, err := ns.Primary(h.sandbox.IfName)
	if err != nil {
		return nil, primaryError(err)
	}
	return &primaryGuard{log: h.log, keep: keep, primary: primary}, nil
}

// protect updates the pod's rules and routes for the attachments that it now has.
func (g *primaryGuard) protect(present []result) error {
	if g == nil {
		return nil
	}
	want := kernel.Protection{Secondary: slices.Clone(g.keep.Claimed), Cluster: g.keep.Ranges}
	for _, x := range present {
		if !x.a.Default && !x.a.Auxiliary {
			want.Secondary = append(want.Secondary, x.a.IfName)
			for _, ip := range x.r.Current.IPs {
				gateway, _ := netip.AddrFromSlice(ip.Gateway)
				want.Gateways = append(want.Gateways, gateway.Unmap())
			}
		}
	}
	err := g.primary.Protect(want)
	if errors.Is(err, kernel.ErrNoRules) || errors.Is(err, nftables.ErrNoMarks) {
		g.log.warn("keepPrimaryRoutes: connections to the pod's primary address may fail: " + err.Error())
		return nil
	}
	return primaryError(err)
}

func primaryError(err error) error {
	if err == nil {
		return nil
	}
	return &cnierr.Error{
		Code:   cnierr.Routes,
		Object: "primary network",
		Err:    err,
		Text:   "cannot keep its routes: " + err.Error() + "; keepPrimaryRoutes: false turns this step off",
	}
}
