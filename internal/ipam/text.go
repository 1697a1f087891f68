// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Formats for a quoted value.
const (
	notAddr = "%s is not an IP address"
	notCIDR = "%s is not in CIDR notation, such as 192.0.2.0/24"
)

// quote quotes the start of a value for a message.
func quote(s string) string { return fmt.Sprintf("%.100q", s) }

// parseAddr returns the zero Addr for invalid text. As in whereabouts, leading zeros are allowed and
// do not mean octal.
func parseAddr(text string) netip.Addr {
	var plain []byte
	start := true // of a number
	for i := range len(text) {
		if start && text[i] == '0' && i+1 < len(text) && text[i+1] != '.' && text[i+1] != ':' {
			continue
		}
		plain = append(plain, text[i])
		start = text[i] == '.' || text[i] == ':'
	}
	a, err := netip.ParseAddr(string(plain))
	if err != nil || a.Zone() != "" {
		return netip.Addr{}
	}
	return a.Unmap()
}

// parsePrefix is like parseAddr for CIDR notation. It keeps the host bits.
func parsePrefix(text string) netip.Prefix {
	host, length, _ := strings.Cut(text, "/")
	n, err := strconv.ParseUint(length, 10, 8)
	if err != nil {
		return netip.Prefix{}
	}
	a, bits := parseAddr(host), int(n)
	if a.Is4() && strings.Contains(host, ":") { // IPv4-mapped
		bits -= 96
	}
	return netip.PrefixFrom(a, bits)
}
