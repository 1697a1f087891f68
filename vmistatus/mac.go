// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import "strings"

// hwaddr is a MAC normalized for comparison. It is empty for a missing or all-zero MAC.
type hwaddr string

// parseMAC normalizes s. A malformed MAC is kept as it is, so it matches only itself.
func parseMAC(s string) hwaddr {
	digits, ok := MACDigits(s)
	if !ok {
		return hwaddr(s)
	}
	if strings.Trim(digits, "0") == "" {
		return ""
	}
	return hwaddr(digits)
}

// isSeparator reports whether s[i] is a valid separator after that many hex digits.
func isSeparator(s string, i, digits int) bool {
	if digits == 0 || i+1 == len(s) || s[i-1] == s[i] {
		return false
	}
	switch s[i] {
	case ':', '-':
		return digits%2 == 0
	case '.':
		return digits%4 == 0
	}
	return false
}

// padOctets restores the leading zeros that macOS omits, as in 52:54:0:fa:9c:3b.
func padOctets(s string) string {
	if strings.Count(s, ":") != 5 {
		return s
	}
	octets := strings.Split(s, ":")
	for i, o := range octets {
		if len(o) == 1 {
			octets[i] = "0" + o
		}
	}
	return strings.Join(octets, ":")
}

// SameMAC reports whether a and b are the same MAC, ignoring case, separators and the leading
// zeros of colon-separated octets. An empty or all-zero MAC matches nothing.
func SameMAC(a, b string) bool {
	mac := parseMAC(a)
	return mac != "" && mac == parseMAC(b)
}

// MACDigits returns the lower-case hex digits of a MAC of six or eight octets, or false if s is
// malformed.
func MACDigits(s string) (string, bool) {
	s = padOctets(s)
	var digits []byte
	for i := range len(s) {
		if strings.IndexByte("0123456789abcdefABCDEF", s[i]) >= 0 {
			digits = append(digits, s[i])
		} else if !isSeparator(s, i, len(digits)) {
			return "", false
		}
	}
	if len(digits) != 12 && len(digits) != 16 {
		return "", false
	}
	return strings.ToLower(string(digits)), true
}
