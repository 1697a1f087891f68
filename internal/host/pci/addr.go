// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"fmt"
	"strings"
)

// Addr is the address of a PCI function, as sysfs writes it: "0000:03:00.1".
type Addr string

// ParseAddr validates a lower-case domain:bus:device.function address, as used in sysfs.
func ParseAddr(s string) (Addr, error) {
	bad := fmt.Errorf("%q is not a PCI address such as 0000:03:00.1", s)
	domain, rest, ok := strings.Cut(s, ":")
	const least, most, tail = 4, 8, len("03:00.1")
	if !ok || len(domain) < least || len(domain) > most || len(rest) != tail {
		return "", bad
	}
	if rest[2] != ':' || rest[5] != '.' || rest[6] > '7' || rest[3] > '1' {
		return "", bad
	}
	if strings.Trim(domain+rest[:2]+rest[3:5]+rest[6:], "0123456789abcdef") != "" {
		return "", bad
	}
	return Addr(s), nil
}

// pcieRoot extracts the root complex from a path below /sys/devices.
func pcieRoot(device string) string {
	for part := range strings.SplitSeq(device, "/") {
		if digits, ok := strings.CutPrefix(part, "pci"); ok && strings.Contains(digits, ":") {
			return part
		}
	}
	return ""
}
