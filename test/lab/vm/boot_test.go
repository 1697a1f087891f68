// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab/vm/bootconfig"
)

// simulateQEMU puts a program in QEMU's place that runs one shell script for each boot. It returns a function that
// counts the boots.
func simulateQEMU(t *testing.T, scripts ...string) (boots func() int) {
	t.Helper()
	dir := t.TempDir()
	counter := filepath.Join(dir, "boots")
	var program bytes.Buffer
	fmt.Fprintf(&program, "#!/bin/sh\necho >>'%s'\ncase $(wc -l <'%[1]s') in\n", counter)
	for i, script := range scripts {
		fmt.Fprintf(&program, "%d) %s;;\n", i+1, script)
	}
	program.WriteString("esac\n")
	require.NoError(t, os.WriteFile(filepath.Join(dir, Qemu), program.Bytes(), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	return func() int {
		lines, err := os.ReadFile(counter)
		require.NoError(t, err)
		return len(lines)
	}
}

func TestVMIsBootedOnceMoreOnlyIfNoCommandHasStarted(t *testing.T) {
	const (
		booted = "echo '" + bootconfig.BootedLine + "'; "
		aborts = "kill -KILL $$"
		hangs  = "exec sleep 1000"
	)
	ends := func(status int) string { // isa-debug-exit reports status n as 2n+1
		return booted + fmt.Sprintf("echo '%s'; exit %d", bootconfig.StatusLine(0, status), 2*status+1)
	}

	for name, c := range map[string]struct {
		boots     []string
		bootLimit time.Duration
		status    int
		err       error
	}{
		"it passes":                  {boots: []string{ends(0)}},
		"its command fails":          {boots: []string{ends(7)}, status: 7},
		"it aborts while it boots":   {boots: []string{aborts, ends(7)}, status: 7},
		"it hangs while it boots":    {boots: []string{hangs, ends(0)}, bootLimit: 2 * time.Second},
		"it aborts twice":            {boots: []string{aborts, aborts}, err: ErrDied},
		"it aborts during a command": {boots: []string{booted + aborts}, err: ErrDied},
		"a command outlasts the limit of the boot": {
			boots:     []string{booted + "sleep 3; " + ends(0)},
			bootLimit: 2 * time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			boots := simulateQEMU(t, c.boots...)
			var log strings.Builder
			o := Options{Commands: [][]string{{"test"}}, Stdout: &log}.defaults()

			r, err := o.bootAtMostTwice(t.Context(), nil, cmp.Or(c.bootLimit, bootTimeout))

			require.ErrorIs(t, err, c.err)
			assert.Equal(t, c.status, r.Status)
			assert.Equal(t, len(c.boots), boots(), "the number of boots")
			assert.Equal(t, len(c.boots)-1, strings.Count(log.String(), "booted once more"), "lines about a second boot in %q", &log)
		})
	}
}
