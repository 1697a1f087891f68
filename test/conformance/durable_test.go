// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package conformance_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/test/crash/ptrace"
)

// The record and its directory are synced before the first plugin receives its configuration. If a
// sync fails, no plugin receives one.
func TestIntentBeforeConfiguration(t *testing.T) {
	d := newDisk(t)
	needTracer(t, d.Bin)
	var order []string // journal syncs and writes to plugins
	see := func(c ptrace.Call) {
		switch {
		case c.Name == "fsync" && strings.HasPrefix(c.Path, d.At("state/attachments")):
			order = append(order, strings.TrimPrefix(c.Path, d.At("state/attachments")))
		case c.Name == "write" && strings.HasPrefix(c.Path, "pipe:"):
			order = append(order, "plugin")
		}
	}
	o := d.trace(t, "ADD", func(c ptrace.Call) syscall.Errno { see(c); return 0 })
	require.Zero(t, o.Status, o.Stdout)
	require.Len(t, order, 5)
	assert.NotEqual(t, "plugin", order[0])
	assert.Equal(t, []string{"", "plugin", "plugin", "plugin"}, order[1:])

	for n := 1; n <= 2; n++ {
		d := newDisk(t)
		syncs := 0
		o := d.trace(t, "ADD", func(c ptrace.Call) syscall.Errno {
			if c.Name == "fsync" {
				if syncs++; syncs == n {
					return syscall.EIO
				}
			}
			return 0
		})
		assert.NotZero(t, o.Status, "sync %d fails: %s", n, o.Stdout)
		assert.Equal(t, cnierr.State, o.Error.Code, "sync %d fails: %s", n, o.Stdout)
		for _, e := range d.Events() {
			assert.NotEqual(t, "ADD", e.Command, "sync %d failed, but %s received an ADD", n, e.Type)
		}
		assert.Empty(t, d.Left(), "sync %d fails", n)
	}
}
