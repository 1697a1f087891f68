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

const (
	// ownTableBase plus a link's index is its own table. The tables of sbr, vrf and WireGuard are far below.
	ownTableBase = 1_000_000_000
	// ownTablePriority is just before the main table, so the rules of other programs come first.
	ownTablePriority = 32764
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
		LinkIndex: index, Gw: r.Gateway.AsSlice(), Priority: r.Priority, Table: r.Table, MTU: r.MTU, AdvMSS: r.AdvMSS,
		Dst: &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(r.Destination.Bits(), to.BitLen())},
	}
	if !r.Gateway.IsValid() || r.Gateway.IsUnspecified() {
		route.Gw, route.Scope = nil, netlink.SCOPE_LINK
	} else if !slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(r.Gateway) }) {
		route.Flags = unix.RTNH_F_ONLINK
	}
	return route
}

// addOwnTable copies the link's subnets and routes to its own table. A destination that is not among them
// falls through to the main table.
func (n *Netns) addOwnTable(link *netlink.LinkAttrs, c LinkConfig) error {
	table := ownTableBase + link.Index
	// Rules come first: a kernel without them would put the table's routes into the main table.
	for _, rule := range ownTableRules(link.Name, c.Addrs) {
		if err := n.pointRule(rule, table); err != nil {
			return err
		}
	}
	for _, r := range c.mainRoutes() {
		r.Table = table
		if err := n.handle.RouteReplace(r.through(link.Index, c.Addrs)); err != nil {
			return fmt.Errorf("add route to %s to table %d: %w", r.Destination, table, err)
		}
	}
	return nil
}

// ownTableRules returns the selectors of a link's own table.
func ownTableRules(link string, addrs []netip.Prefix) (rules []netlink.Rule) {
	for _, prefix := range addrs {
		rule := *netlink.NewRule()
		rule.Family = int(FamilyOf(prefix.Addr()))
		rule.Priority = ownTablePriority

		bySource := rule
		bySource.Src = netlink.NewIPNet(prefix.Addr().AsSlice())
		byLink := rule
		byLink.OifName = link
		rules = append(rules, bySource, byLink)
	}
	return rules
}

// pointRule makes a selector choose table. A rule outlives its link, and a link that returns to its pod
// after a reset has another index, so an earlier rule with the selector is deleted.
func (n *Netns) pointRule(rule netlink.Rule, table int) error {
	err := n.handle.RuleDel(&rule)
	if err == nil || errors.Is(err, unix.ENOENT) {
		rule.Table = table
		err = n.handle.RuleAdd(&rule)
	}
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EAFNOSUPPORT):
		return ErrNoRules
	case err != nil:
		return fmt.Errorf("add a rule for table %d: %w", table, err)
	}
	return nil
}
