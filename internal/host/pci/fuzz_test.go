// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package pci

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// FuzzSysfs fuzzes the parsers for addresses, numbers, links and port names.
func FuzzSysfs(f *testing.F) {
	for _, s := range []string{
		"0000:03:00.1", "10000:e1:1f.7", "00000:00:00.0", "0x020000", "-1", "8", "virtfn0", "virtfn65536", "virtfn+1",
		"../../../devices/pci0000:00/0000:00:02.0/0000:03:00.2", "p0", "pf0vf1", "",
		"DRIVER=mlx5_core\nPCI_CLASS=20000\nPCI_ID=15B3:101E\nPCI_SLOT_NAME=0000:03:00.2\n", "PCI_CLASS=1020000\nPCI_ID=15B3:10-E",
	} {
		f.Add(s)
	}
	// Sysfs pads the domain to four digits, so a longer one has no leading zero.
	shape := regexp.MustCompile(`^([1-9a-f][0-9a-f]{0,3})?[0-9a-f]{4}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$`)

	f.Fuzz(func(t *testing.T, s string) {
		addr, err := ParseAddr(s)
		assert.Equal(t, shape.MatchString(s), err == nil)
		if err == nil {
			assert.Equal(t, s, string(addr))
		}
		id, ok := parseVirtfn(s)
		if ok {
			assert.GreaterOrEqual(t, id, 0)
			assert.LessOrEqual(t, id, 1<<16)
			assert.Regexp(t, "^virtfn", s)
		}
		n, err := parseNumber(s)
		if err == nil {
			assert.GreaterOrEqual(t, n, int64(-1<<32))
			assert.LessOrEqual(t, n, int64(1<<32))
		}
		root := pcieRoot(s)
		if root != "" {
			assert.True(t, strings.HasPrefix(root, "pci"), "root of %q: %q", s, root)
		}

		var f Function
		parsed := parseUevent(s, &f)
		assert.Equal(t, parsed, f.Vendor != "", "want a vendor exactly if the text is parsed")
		assert.LessOrEqual(t, int(f.Class), 0xffffff)
		if f.Vendor != "" {
			assert.Len(t, f.Vendor+f.Device, len("0x15b30x101e"))
		}
		assert.Contains(t, []int{0, 1}, rank(s), "rank of %q", s)
	})
}
