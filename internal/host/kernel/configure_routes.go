// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Destinations returns the prefixes that the link reaches through the main table: its subnets and routes.
func (c LinkConfig) Destinations() (all []netip.Prefix) {
	for _, r := range c.mainRoutes() {
		all = append(all, r.Destination.Masked())
	}
	return all
}

// mainRoutes starts with the subnets, because the kernel accepts a gateway only once it can reach it.
func (c LinkConfig) mainRoutes() (all []StaticRoute) {
	for _, subnet := range c.Addrs {
		all = append(all, StaticRoute{Destination: subnet})
	}
	for _, r := range c.Routes {
		if r.Table == 0 || r.Table == unix.RT_TABLE_MAIN {
			all = append(all, r)
		}
	}
	return all
}

func (n *Netns) addRoutes(index int, c LinkConfig) error {
	for i, r := range c.Routes {
		if slices.ContainsFunc(c.Routes[i+1:], r.competesWith) {
			continue
		}
		add := n.handle.RouteAddEcmp
		if r.Destination.Bits() == 0 {
			add = n.handle.RouteReplace
		}
		if err := add(r.through(index, c.Addrs)); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add route to %s: %w", r.Destination, err)
		}
	}
	return nil
}

func (r StaticRoute) competesWith(other StaticRoute) bool {
	return r.Destination.Masked() == other.Destination.Masked() && r.Priority == other.Priority && r.Table == other.Table
}

func (r StaticRoute) through(index int, subnets []netip.Prefix) *netlink.Route {
	to := r.Destination.Masked().Addr()
	route := &netlink.Route{
		LinkIndex: index,
		Gw:        r.Gateway.AsSlice(),
		Priority:  r.Priority,
		Table:     r.Table,
		MTU:       r.MTU,
		AdvMSS:    r.AdvMSS,
		Dst:       &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(r.Destination.Bits(), to.BitLen())},
	}
	if !r.Gateway.IsValid() || r.Gateway.IsUnspecified() {
		route.Gw = nil
		route.Scope = netlink.SCOPE_LINK
	} else if !slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(r.Gateway) }) {
		route.Flags = unix.RTNH_F_ONLINK
	}
	return route
}
