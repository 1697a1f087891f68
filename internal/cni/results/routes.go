// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package results

import (
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/weftnet/weft/internal/cni/plan"
)

// mainTable is the number of the kernel's main routing table.
const mainTable = 254

// DefaultRoute reports whether r is a default route of the main table, and of which
// family.
func DefaultRoute(r *types.Route) (v4, ok bool) {
	ones, bits := r.Dst.Mask.Size()
	if ones != 0 || bits == 0 || (r.Table != nil && *r.Table != 0 && *r.Table != mainTable) {
		return false, false
	}
	return bits == 32, true
}

// EditDefaultRoutes updates rs, indexed like p.Attachments, to reflect the plan's gateways. For each
// requested IP family, only the requesting attachment keeps a default route. Other families, other
// routing tables and nil results are left alone.
func EditDefaultRoutes(rs []*Result, p plan.Plan) {
	for i, a := range p.Attachments {
		for _, gw := range a.Gateways {
			gw = gw.Unmap()
			for j, r := range rs {
				if r == nil {
					continue
				}
				var want []*types.Route
				if i == j {
					want = append(want, DefaultVia(gw))
				}
				r.SetDefaults(gw.Is4(), want)
			}
		}
	}
}

// Defaults returns the result's default routes for one IP family.
func (r *Result) Defaults(v4 bool) []*types.Route {
	had, _ := r.split(v4)
	return had
}

func (r *Result) split(v4 bool) (defaults, others []*types.Route) {
	for _, route := range r.Current.Routes {
		if is4, ok := DefaultRoute(route); ok && is4 == v4 {
			defaults = append(defaults, route)
		} else {
			others = append(others, route)
		}
	}
	return defaults, others
}

// SetDefaults replaces the default routes of one IP family. If nothing changes, the result keeps its
// original bytes.
func (r *Result) SetDefaults(v4 bool, want []*types.Route) {
	had, kept := r.split(v4)
	if slices.EqualFunc(had, want, func(a, b *types.Route) bool { return a.GW.Equal(b.GW) }) {
		return
	}
	r.Current.Routes = append(kept, want...)
	r.raw = nil
}

// Gateway returns the first gateway of the IP family among the result's addresses.
func (r *Result) Gateway(v4 bool) (netip.Addr, bool) {
	for _, ip := range r.Current.IPs {
		if gw, ok := netip.AddrFromSlice(ip.Gateway); ok && gw.Unmap().Is4() == v4 {
			return gw.Unmap(), true
		}
	}
	return netip.Addr{}, false
}

// DefaultVia returns a default route through gw.
func DefaultVia(gw netip.Addr) *types.Route {
	size := gw.BitLen() / 8
	r := &types.Route{GW: gw.AsSlice()}
	r.Dst.IP, r.Dst.Mask = make([]byte, size), make([]byte, size)
	return r
}
