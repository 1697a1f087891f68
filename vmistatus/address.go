// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"net/netip"
	"slices"
	"strings"
)

type family uint8

const (
	v4 family = iota
	v6
)

// parseIP parses an address with an optional zone or prefix length. It returns false for malformed,
// loopback, unspecified and multicast addresses.
func parseIP(s string) (netip.Addr, bool) {
	s, _, _ = strings.Cut(s, "/")
	ip, err := netip.ParseAddr(s)
	if err != nil {
		return ip, false
	}
	ip = ip.Unmap().WithZone("")
	return ip, !ip.IsLoopback() && !ip.IsUnspecified() && !ip.IsMulticast()
}

// usable reports whether an address accepted by parseIP is reachable from beyond the link.
func usable(ip netip.Addr) bool {
	return !ip.IsLinkLocalUnicast() && ip != netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

// IsUsable reports whether s is a unicast address that is neither loopback nor link-local.
func IsUsable(s string) bool {
	ip, ok := parseIP(s)
	return ok && usable(ip)
}

func isAddress(s string) bool {
	_, ok := parseIP(s)
	return ok
}

func familyOf(ip netip.Addr) family {
	if ip.Is4() {
		return v4
	}
	return v6
}

// addresses holds the unique addresses that one source has for an interface.
type addresses struct {
	source Source
	list   []netip.Addr
}

func newAddresses(source Source, ips []netip.Addr) addresses {
	a := addresses{source: source}
	seen := map[netip.Addr]bool{}
	for _, ip := range ips {
		if !seen[ip] {
			seen[ip] = true
			a.list = append(a.list, ip)
		}
	}
	a.usableFirst()
	return a
}

// usableFirst moves link-local addresses after the usable ones of their family. Each family keeps
// its positions in the list, because they express the pod's preferred family.
func (a addresses) usableFirst() {
	ordered := addresses{list: preferring(a.list, usable)}
	next := [...][]netip.Addr{v4: ordered.only(v4).list, v6: ordered.only(v6).list}
	for i, ip := range a.list {
		f := familyOf(ip)
		a.list[i] = next[f][0]
		next[f] = next[f][1:]
	}
}

// preferring returns the elements that satisfy prefer, then the others, each in their original order.
func preferring[T any](list []T, prefer func(T) bool) []T {
	var first, rest []T
	for _, v := range list {
		if prefer(v) {
			first = append(first, v)
		} else {
			rest = append(rest, v)
		}
	}
	return append(first, rest...)
}

func (a addresses) only(f family) addresses {
	a.list = slices.DeleteFunc(slices.Clone(a.list), func(ip netip.Addr) bool { return familyOf(ip) != f })
	return a
}

func (a addresses) empty() bool { return len(a.list) == 0 }

func (a addresses) hasUsable() bool { return slices.ContainsFunc(a.list, usable) }

// sharesUsable reports whether a and b have a usable address in common.
func (a addresses) sharesUsable(b addresses) bool {
	return slices.ContainsFunc(a.list, func(ip netip.Addr) bool { return usable(ip) && slices.Contains(b.list, ip) })
}

// String lists the first three addresses.
func (a addresses) String() string {
	var texts []string
	for i, ip := range a.list {
		if i == 3 {
			texts = append(texts, "…")
			break
		}
		texts = append(texts, ip.String())
	}
	return strings.Join(texts, ", ")
}
