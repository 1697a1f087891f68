// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// Addr is the address of a PCI function, as sysfs writes it: "0000:03:00.1".
type Addr string

var addrPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$`)
})

// ParseAddr validates a lower-case domain:bus:device.function address, as used in sysfs.
func ParseAddr(s string) (Addr, error) {
	if !addrPattern().MatchString(s) {
		return "", fmt.Errorf("%q is not a PCI address such as 0000:03:00.1", s)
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
