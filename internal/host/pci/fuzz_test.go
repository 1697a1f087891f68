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
		"0000:03:00.1", "10000:e1:1f.7", "0x020000", "-1", "8", "virtfn0", "virtfn65536", "virtfn+1",
		"../../../devices/pci0000:00/0000:00:02.0/0000:03:00.2", "p0", "pf0vf1", "",
		"DRIVER=mlx5_core\nPCI_CLASS=20000\nPCI_ID=15B3:101E\nPCI_SLOT_NAME=0000:03:00.2\n", "PCI_CLASS=1020000\nPCI_ID=15B3:10-E",
	} {
		f.Add(s)
	}
	shape := regexp.MustCompile(`^[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$`)

	f.Fuzz(func(t *testing.T, s string) {
		if addr, err := ParseAddr(s); (err == nil) != shape.MatchString(s) || err == nil && string(addr) != s {
			t.Errorf("address %q: %q, %v", s, addr, err)
		}
		id, ok := parseVirtfn(s)
		if ok {
			assert.GreaterOrEqual(t, id, 0)
			assert.LessOrEqual(t, id, 1<<16)
			assert.Regexp(t, "^virtfn", s)
		}
		if n, err := parseNumber(s); err == nil && (n < -1<<32 || n > 1<<32) {
			t.Errorf("number %q: %d", s, n)
		}
		if root := pcieRoot(s); root != "" && !strings.HasPrefix(root, "pci") {
			t.Errorf("root of %q: %q", s, root)
		}

		var f Function
		parsed := parseUevent(s, &f)
		assert.Equal(t, parsed, f.Vendor != "", "want a vendor exactly if the text is parsed")
		assert.LessOrEqual(t, int(f.Class), 0xffffff)
		if f.Vendor != "" {
			assert.Len(t, f.Vendor+f.Device, len("0x15b30x101e"))
		}
		if r := rank(s); r != 0 && r != 1 {
			t.Errorf("rank of %q: %d", s, r)
		}
	})
}
