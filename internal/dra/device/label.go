// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/weftnet/weft/internal/host/pci"
)

// Label turns a kernel's name into a DNS label. One that had to be changed gets a checksum to stay unique.
func Label(name string) string {
	label := strings.Map(func(r rune) rune {
		if (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') {
			return r
		}
		return '-'
	}, name)
	if label != name || strings.HasSuffix(label, "-") {
		label += fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(name)))
	}
	return label
}

// PCILabel returns a PCI address as a DNS label.
func PCILabel(addr pci.Addr) string {
	return strings.NewReplacer(":", "-", ".", "-").Replace(string(addr))
}
