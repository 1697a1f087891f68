// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"fmt"
	"strings"
)

// ParsePCIAddr validates a lower-case domain:bus:device.function address, as used in sysfs.
func ParsePCIAddr(s string) (PCIAddr, error) {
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
	return PCIAddr(s), nil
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
