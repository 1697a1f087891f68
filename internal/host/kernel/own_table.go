// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

const (
	// ownTableBase plus a link's index is its own table. The tables of sbr, vrf and WireGuard are far below.
	ownTableBase = 1_000_000_000
	// ownTablePriority is just before the main table, so the rules of other programs come first.
	ownTablePriority = 32764
)

// addOwnTable copies the link's subnets and routes to its own table. Its packets then take the most specific
// route of that table and the main table, and the former if they are equal. So a route that the pod learns through
// BGP still applies. A link's packets are those from its addresses, and from sockets that are bound to it.
func (n *Netns) addOwnTable(name string, index int, c LinkConfig) error {
	table := ownTableBase + index
	routes := c.ownRoutes()
	// Rules come first: a kernel without them would put the table's routes into the main table.
	for _, prefix := range c.Addrs {
		family := FamilyOf(prefix.Addr())
		lookups := mergedLookups(table, family, routes)
		for _, s := range []ruleSelector{{family: family, source: prefix.Addr()}, {family: family, link: name}} {
			switch err := n.do(func() error { return s.replace(lookups) }); {
			case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EAFNOSUPPORT):
				return ErrNoRules
			case err != nil:
				return fmt.Errorf("add a rule for table %d: %w", table, err)
			}
		}
	}
	for _, r := range routes {
		r.Table = table
		if err := n.handle.RouteReplace(r.through(index, c.Addrs)); err != nil {
			return fmt.Errorf("add route to %s to table %d: %w", r.Destination, table, err)
		}
	}
	return nil
}

// ownRoutes returns the link's routes, and one to each sibling's destination that a wider one of them covers.
func (c LinkConfig) ownRoutes() []StaticRoute {
	own := c.mainRoutes()
	all := slices.Clone(own)
	for _, dst := range c.Siblings {
		if r, ok := covering(own, dst); ok && r.Destination.Bits() < dst.Bits() {
			r.Destination = dst
			r.Priority = copyMetric
			all = append(all, r)
		}
	}
	return all
}

// covering returns the preferred route among those that cover all of dst. Of equal ones, the last wins.
func covering(routes []StaticRoute, dst netip.Prefix) (best StaticRoute, found bool) {
	for _, r := range routes {
		bits := r.Destination.Bits()
		if bits > dst.Bits() || !r.Destination.Contains(dst.Addr()) {
			continue
		}
		if bits > best.Destination.Bits() || (bits == best.Destination.Bits() && r.Priority <= best.Priority) {
			best = r
		}
	}
	return best, best.Destination.IsValid()
}

// lookup is the action of a rule. It ignores a route unless its prefix has more than longerThan bits.
type lookup struct{ table, longerThan int }

const anyLength = -1

// mergedLookups alternates between the main table and one with the routes, from their longest prefix to their shortest.
func mergedLookups(table int, family Family, routes []StaticRoute) (all []lookup) {
	lengths := []int{anyLength}
	for _, r := range routes {
		if FamilyOf(r.Destination.Addr()) == family {
			lengths = append(lengths, r.Destination.Bits())
		}
	}
	slices.Sort(lengths)
	lengths = slices.Compact(lengths)
	for i := len(lengths) - 1; i > 0; i-- {
		all = append(all, lookup{unix.RT_TABLE_MAIN, lengths[i]}, lookup{table, lengths[i-1]})
	}
	return all
}

// ruleSelector matches the packets from a source, or else those of sockets that are bound to a link.
type ruleSelector struct {
	family Family
	source netip.Addr
	link   string
}

// replace gives the selector one rule per lookup in the calling thread's namespace. The kernel keeps their order.
// Rules outlive their link, which has another index if it returns after a reset, so earlier ones are deleted.
func (s ruleSelector) replace(lookups []lookup) (err error) {
	for err == nil {
		_, err = s.request(unix.RTM_DELRULE, 0).Execute(unix.NETLINK_ROUTE, 0)
	}
	if !errors.Is(err, unix.ENOENT) {
		return err
	}
	for _, l := range lookups {
		request := s.request(unix.RTM_NEWRULE, unix.NLM_F_CREATE)
		request.AddData(nl.NewRtAttr(unix.FRA_TABLE, nl.Uint32Attr(uint32(l.table))))
		request.AddData(nl.NewRtAttr(unix.FRA_SUPPRESS_PREFIXLEN, nl.Uint32Attr(uint32(l.longerThan))))
		if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
			return err
		}
	}
	return nil
}

// request encodes the selector, because netlink.RuleAdd omits suppress_prefixlength for a table above 255.
func (s ruleSelector) request(kind, flags int) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags|unix.NLM_F_ACK)
	request.AddData(&nl.RtMsg{Family: uint8(s.family), Src_len: uint8(s.source.BitLen()), Type: unix.FR_ACT_TO_TBL})
	request.AddData(nl.NewRtAttr(unix.FRA_PRIORITY, nl.Uint32Attr(ownTablePriority)))
	if s.source.IsValid() {
		request.AddData(nl.NewRtAttr(unix.FRA_SRC, s.source.AsSlice()))
	} else {
		request.AddData(nl.NewRtAttr(unix.FRA_OIFNAME, nl.ZeroTerminated(s.link)))
	}
	return request
}
