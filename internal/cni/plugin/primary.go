// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/kernel"
)

// primaryGuard keeps a pod's primary network working across one change of its other networks. Its
// state is all in the pod's namespace, so there is nothing to record or undo. A nil guard does nothing.
type primaryGuard struct {
	log     *logger
	keep    *plan.KeepPrimary
	ns      *kernel.Netns
	primary *kernel.Primary
}

// guardPrimary reads the primary network's routes from the kernel, because a plugin need not report
// them. Call it before the other networks change.
func (h *handler) guardPrimary(keep *plan.KeepPrimary) (*primaryGuard, error) {
	if keep == nil {
		return nil, nil
	}
	ns, err := kernel.OpenNetns(h.req.sandbox.Netns)
	if err != nil {
		h.log.debug("keepPrimaryRoutes: " + err.Error())
		return nil, nil //nolint:nilerr // a plugin that needs the namespace reports it
	}
	primary, err := ns.Primary(h.req.sandbox.IfName)
	if err != nil {
		return nil, errors.Join(primaryError(err), ns.Close())
	}
	return &primaryGuard{log: h.log, keep: keep, ns: ns, primary: primary}, nil
}

func (g *primaryGuard) close() {
	if g != nil {
		_ = g.ns.Close() // read-only
	}
}

// protect updates the pod's rules and routes for the attachments that it now has.
func (g *primaryGuard) protect(present []result) error {
	if g == nil {
		return nil
	}
	want := kernel.Protection{Secondary: slices.Clone(g.keep.Claimed), Cluster: g.keep.Ranges}
	var err error
	if want.Node, err = nodeAddresses(); err != nil {
		return primaryError(err)
	}
	for _, x := range present {
		if !x.a.Default && !x.a.Auxiliary {
			want.Secondary = append(want.Secondary, x.a.IfName)
			// The node's address as this network's gateway is not a source of probes.
			want.Node = slices.DeleteFunc(want.Node, func(addr netip.Addr) bool { return hasGateway(x.r, addr) })
		}
	}
	if err = g.primary.Protect(want); errors.Is(err, kernel.ErrNoRules) || errors.Is(err, kernel.ErrNoMarks) {
		g.log.warn("keepPrimaryRoutes: connections to the pod's primary address may fail: " + err.Error())
		return nil
	}
	return primaryError(err)
}

func hasGateway(r *results.Result, addr netip.Addr) bool {
	for _, ip := range r.Current.IPs {
		if ip.Gateway.Equal(addr.AsSlice()) {
			return true
		}
	}
	return false
}

// nodeAddresses returns the routable addresses of the namespace that weft-cni runs in.
func nodeAddresses() ([]netip.Addr, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	var all []netip.Addr
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr())
		}
	}
	return all, nil
}

func primaryError(err error) error {
	if err == nil {
		return nil
	}
	return &cnierr.Error{
		Code: cnierr.Routes, Object: "primary network", Err: err,
		Text: "cannot keep its routes: " + err.Error() + "; keepPrimaryRoutes: false turns this step off",
	}
}
