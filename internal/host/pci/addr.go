// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"fmt"
	"strings"
)

// Addr is the address of a PCI function, as sysfs writes it: "0000:03:00.1".
type Addr string

const lastDevice = 0x1f // of a bus

// ParseAddr validates a lower-case domain:bus:device.function address, as used in sysfs.
func ParseAddr(s string) (Addr, error) {
	var domain, bus, device, function uint32
	_, err := fmt.Sscanf(s, "%x:%2x:%2x.%1o", &domain, &bus, &device, &function)
	asInSysfs := s == fmt.Sprintf("%04x:%02x:%02x.%o", domain, bus, device, function)

	if err != nil || !asInSysfs || device > lastDevice {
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
