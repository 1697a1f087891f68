// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bundle

import (
	"encoding/hex"
	"net/netip"
	"slices"
	"strings"
)

// matchInName matches an address as host and pod names embed it: with dashes, underscores or hex
// digits. To leave names like node-1-2-3-4 alone, it must appear elsewhere in the bundle or follow
// "ip-".
func (p *pseudonyms) matchInName(s string, i int) (n int, alias string) {
	for _, sep := range []string{"-", "_"} {
		if n, ip := p.separatedIP(s, i, sep); n > 0 {
			return n, strings.NewReplacer(".", sep, ":", sep).Replace(p.ip(ip).String())
		}
	}
	if n := p.macInName(s, i); n > 0 {
		return n, p.hardware(s[i : i+n])
	}
	return p.hexIPv4(s, i)
}

// macInName returns the length of a known MAC at s[i:] in a name such as enx525400123456, or 0.
func (p *pseudonyms) macInName(s string, i int) int {
	const size = 12
	rest := s[i:]
	if (i > 0 && isHex(s[i-1])) || hexSpan(rest[:min(len(rest), size+1)], "") != size {
		return 0
	}
	if _, ok := p.macs[strings.ToLower(rest[:size])]; !ok {
		return 0
	}
	return size
}

// separatedIP returns the length and value of an address at s[i:] written with the given separator.
func (p *pseudonyms) separatedIP(s string, i int, sep string) (int, netip.Addr) {
	rest := s[i:]
	if i == 0 || !isDigit(s[i-1]) {
		n, ip := ipv4Length(rest, sep[0])
		if _, ok := p.ips[ip]; n > 0 && (ok || followsIPLabel(s[:i], sep)) {
			return n, ip
		}
	}
	if atWordStart(s, i) || !isHex(s[i-1]) {
		return p.separatedIPv6(rest, sep)
	}
	return 0, netip.Addr{}
}

func (p *pseudonyms) separatedIPv6(s, sep string) (int, netip.Addr) {
	const (
		longest = len("ffff-ffff-ffff-ffff-ffff-ffff-ffff-ffff")
		groups  = 8
	)
	most := hexSpan(s[:min(len(s), longest)], sep)
	dividers := strings.Count(s[:most], sep)
	if dividers < 2 {
		return 0, netip.Addr{}
	}
	text := strings.ReplaceAll(s[:most], sep, ":")
	for n := most; n > 1; n-- {
		if (n == len(s) || !isHex(s[n])) && (dividers == groups-1 || strings.Contains(text[:n], "::")) {
			ip, err := netip.ParseAddr(text[:n])
			if _, ok := p.ips[ip]; err == nil && ok {
				return n, ip
			}
		}
		if text[n-1] == ':' {
			dividers--
		}
	}
	return 0, netip.Addr{}
}

// followsIPLabel reports whether before ends with the word "ip" and the separator.
func followsIPLabel(before, sep string) bool {
	n := len(before) - len("ip") - len(sep)
	return n >= 0 && strings.EqualFold(before[n:], "ip"+sep) && (n == 0 || !isLetter(before[n-1]))
}

// hexIPv4 matches a known IPv4 address written as eight hex digits.
func (p *pseudonyms) hexIPv4(s string, i int) (n int, alias string) {
	const size = 8
	rest := s[i:]
	if !atWordStart(s, i) || hexSpan(rest[:min(len(rest), size+1)], "") != size || (len(rest) > size && isLetter(rest[size])) ||
		(len(rest) > size && continuesUUID(rest[size:])) {
		return 0, ""
	}
	octets, err := hex.DecodeString(rest[:size])
	if err != nil {
		return 0, ""
	}
	to, ok := p.ips[netip.AddrFrom4([4]byte(octets))]
	if !ok {
		return 0, ""
	}
	alias = hex.EncodeToString(to.AsSlice())
	if text := rest[:size]; strings.ToUpper(text) == text && strings.ToLower(text) != text {
		alias = strings.ToUpper(alias)
	}
	return size, alias
}

// continuesUUID reports whether s starts with a dash and four hex digits.
func continuesUUID(s string) bool { return s[0] == '-' && hexSpan(s[1:min(len(s), 1+5)], "") == 4 }

// reverseDNS matches the address in an in-addr.arpa or ip6.arpa name.
func (p *pseudonyms) reverseDNS(s string) (n int, alias string) {
	if n, ip := ipv4Length(s, '.'); n > 0 && hasPrefixFold(s[n:], ".in-addr.arpa") {
		octets := ip.As4()
		slices.Reverse(octets[:])
		octets = p.ip(netip.AddrFrom4(octets)).As4()
		slices.Reverse(octets[:])
		return n, netip.AddrFrom4(octets).String()
	}
	const length = 2*2*16 - 1 // 32 nibbles separated by dots
	if len(s) < length || !hasPrefixFold(s[length:], ".ip6.arpa") {
		return 0, ""
	}
	digits := []byte(strings.ReplaceAll(s[:length], ".", ""))
	slices.Reverse(digits)
	octets, err := hex.DecodeString(string(digits))
	if err != nil || len(octets) != 16 {
		return 0, ""
	}
	digits = []byte(hex.EncodeToString(p.ip(netip.AddrFrom16([16]byte(octets))).AsSlice()))
	slices.Reverse(digits)
	return length, strings.Join(strings.Split(string(digits), ""), ".")
}

func hasPrefixFold(s, domain string) bool {
	return len(s) >= len(domain) && strings.EqualFold(s[:len(domain)], domain)
}
